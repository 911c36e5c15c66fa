//! The two clusters of a mirror, and a topic with its copy.

use std::sync::Arc;

use tidemark_client::{Client, cluster::TopicMetadata};

use super::links::{CopyHandle, Links};
use crate::{settings::TopicSettings, store::Store};

/// The clients of both clusters.
#[derive(Debug)]
pub(super) struct Clusters {
    pub source: Client,
    pub source_id: String,
    pub target: Client,
    pub target_id: String,
    pub links: Links,
    pub store: Store,
}

/// A topic whose copy this process has claimed.
#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub source: Arc<TopicMetadata>,
    /// The source's settings as of the last survey.
    pub settings: Arc<TopicSettings>,
    pub copy: CopyHandle,
}

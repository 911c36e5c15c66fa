//! The two clusters of a mirror, and a topic with its copy.

use std::sync::Arc;

use tidemark_client::{Client, Environment, admin::TopicListing, cluster::TopicMetadata};
use uuid::Uuid;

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

impl Clusters {
    pub fn environment(&self) -> &Environment {
        self.source.environment()
    }
}

/// A topic whose copy this process has claimed.
#[derive(Debug, Clone)]
pub(super) struct Topic {
    pub source: Arc<TopicMetadata>,
    /// The source's settings as of the last survey.
    pub settings: Arc<TopicSettings>,
    /// Why the last survey could not read them.
    pub settings_error: Option<String>,
    /// The settings that the copy got with the claim.
    pub claimed_settings: Option<Arc<TopicSettings>>,
    pub copy: CopyHandle,
}

impl Topic {
    /// Returns the id of the source topic, if that holds records until they are mirrored.
    pub fn held_id(&self) -> Option<Uuid> {
        self.settings.hold_bytes().and(self.source.id)
    }

    /// Whether the source still has this topic, and no more partitions in it.
    pub fn is_current(&self, listed: &TopicListing) -> bool {
        self.source.id == listed.id && self.source.partitions.len() as i32 >= listed.partitions
    }
}

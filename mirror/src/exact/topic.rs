//! The two clusters of a mirror, and a topic with its copy.

use std::sync::{Arc, atomic::Ordering};

use tidemark_client::{
    Client, Environment, admin::TopicListing, cluster::TopicMetadata, wire::own_topics::is_carried_table,
};

use super::{
    links::{CopyHandle, Links},
    priority::Priority,
    supervision::Recovery,
    work::Work,
};
use crate::{
    report::{Report, StoredReport},
    settings::TopicSettings,
    store::Store,
};

/// The clients of both clusters.
#[derive(Debug)]
pub(super) struct Clusters {
    pub source: Client,
    pub source_id: String,
    pub target: Client,
    pub target_id: String,
    pub links: Links,
    pub store: Store,
    pub recovery: Option<Recovery>,
    pub work: Option<Work>,
}

impl Clusters {
    /// Whether the mirror declares the breaks of a copy by itself.
    pub fn continues(&self, copy: &str) -> bool {
        self.recovery.as_ref().is_some_and(|own| !own.stops.load(Ordering::Relaxed) || is_carried_table(copy))
    }

    /// Returns the last report about a copy whose source topic does not exist.
    pub fn report_of_missing_source(&self, last: &Report) -> serde_json::Value {
        let mut stored = StoredReport::of_missing_source(last, self.environment().now_ms());
        (stored.is_of_link, stored.awaits_source) = (self.recovery.is_some(), self.continues(""));
        if stored.awaits_source {
            stored.report.trouble =
                Some("its source topic does not exist, and the copy continues once it does".to_owned());
        }
        stored.to_json()
    }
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
    /// The priority whose connections an alignment uses.
    pub priority: Priority,
    /// Whether the copy has had a break, so that the target has maps of its offsets.
    pub is_continued: bool,
    /// Tells two claims apart. Their epochs do not, because a target that was restored gives out an epoch again.
    pub claimed_at: tokio::time::Instant,
}

impl Topic {
    /// Whether both come from the same claim.
    pub fn has_claim_of(&self, other: &Self) -> bool {
        (&self.copy, self.claimed_at) == (&other.copy, other.claimed_at)
    }

    /// Whether the source still has this topic, and no more partitions in it.
    pub fn is_current(&self, listed: &TopicListing) -> bool {
        self.source.id == listed.id && self.source.partitions.len() as i32 >= listed.partitions
    }
}

//! What both modes need to know of a source's topics: which are selected, which are gone, and which are copies.

use std::time::Duration;

use tidemark_client::{
    Admin, ClientError,
    admin::{MirroredTopic, TopicListing},
    wire::copy_history::prefix_of_state_topic,
};
use tokio::time::Instant;

use crate::{lookup::exact_copies, selection::Selection};

/// The topics of a source at one moment.
#[derive(Debug)]
pub(crate) struct Listing {
    /// Sorted by name.
    topics: Vec<TopicListing>,
    /// How long the source took to list them.
    pub took: Duration,
}

impl Listing {
    pub async fn read(source: &Admin) -> Result<Self, ClientError> {
        let begun = Instant::now();
        let mut topics = source.list_topics().await?;
        // The copy of a state topic would pass for the state of the copies beside it.
        topics.retain(|topic| !topic.internal && prefix_of_state_topic(&topic.name).is_none());
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Self { topics, took: begun.elapsed() })
    }

    /// Returns the topics to mirror, sorted by name.
    pub fn selected(&self, selection: &Selection) -> impl Iterator<Item = &TopicListing> {
        self.topics.iter().filter(|topic| selection.contains(&topic.name))
    }

    /// Whether a topic was deleted, or may not be described.
    pub fn lacks(&self, name: &str) -> bool {
        self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).is_err()
    }
}

/// Returns the exact copies in a cluster that came from one of the `origins`. Mirroring them there would make a loop.
pub(crate) async fn copies_from(cluster: &Admin, origins: &[&str]) -> Result<Vec<MirroredTopic>, ClientError> {
    let mut copies = exact_copies(cluster, &[]).await?.unwrap_or_default();
    copies.retain(|copy| origins.contains(&copy.source.cluster_id.as_str()));
    Ok(copies)
}

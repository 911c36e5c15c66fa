//! The topic metadata that assignments depend on: names, ids and partition counts.

use std::sync::Arc;

use uuid::Uuid;

use crate::metadata::{Image, Topic};

/// A topic that can be assigned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownTopic {
    /// The id.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
}

/// A snapshot of all topics.
#[derive(Debug, Clone, Default)]
pub struct Topics {
    version: u64,
    image: Image,
}

fn known(topic: &Arc<Topic>) -> KnownTopic {
    KnownTopic { id: topic.id, partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX) }
}

impl Topics {
    /// The topics of a newer image. They keep the version if nothing relevant to assignments has changed.
    pub fn renewed(&self, image: &Image) -> Self {
        let differs = image.topic_changes(&self.image).iter().any(|(old, new)| old.map(known) != new.map(known));
        Self { version: self.version + u64::from(differs), image: image.clone() }
    }

    /// A counter that increases with each change. It is 0 before any metadata is known.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The metadata that the topics come from.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Looks up a topic by name.
    pub fn get(&self, name: &str) -> Option<KnownTopic> {
        self.image.topic(name).map(known)
    }

    /// A topic's name.
    pub fn name_of(&self, id: Uuid) -> Option<&str> {
        self.image.topic_by_id(id).map(|topic| topic.name.as_str())
    }

    /// The topic names in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.image.topics().map(|topic| topic.name.as_str())
    }
}

//! The topic metadata that assignments depend on: names, ids and partition counts.

use std::collections::{BTreeMap, HashMap};

use uuid::Uuid;

use crate::metadata::Image;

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
    by_name: BTreeMap<String, KnownTopic>,
    names: HashMap<Uuid, String>,
}

impl Topics {
    /// The topics of a newer image, or `None` if nothing relevant to assignments has changed.
    pub fn renewed(&self, image: &Image) -> Option<Self> {
        let known = |topic: &crate::metadata::Topic| {
            let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
            (topic.name.clone(), KnownTopic { id: topic.id, partitions })
        };
        let is_same = |topic: &crate::metadata::Topic| {
            let same = |known: &KnownTopic| known.id == topic.id && known.partitions as usize == topic.partitions.len();
            self.by_name.get(&topic.name).is_some_and(same)
        };
        if image.topics().len() == self.by_name.len() && image.topics().all(|topic| is_same(topic)) {
            return None;
        }
        let by_name: BTreeMap<_, _> = image.topics().map(|topic| known(topic)).collect();
        let names = by_name.iter().map(|(name, topic)| (topic.id, name.clone())).collect();
        Some(Self { version: self.version + 1, by_name, names })
    }

    /// A counter that increases with each change. It is 0 before any metadata is known.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Looks up a topic by name.
    pub fn get(&self, name: &str) -> Option<KnownTopic> {
        self.by_name.get(name).copied()
    }

    /// A topic's name.
    pub fn name_of(&self, id: Uuid) -> Option<&str> {
        self.names.get(&id).map(String::as_str)
    }

    /// The topic names in sorted order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.by_name.keys().map(String::as_str)
    }
}

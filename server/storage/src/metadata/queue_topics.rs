//! Finds the queues that are stored for a topic, from the groups' settings.

use std::{collections::BTreeMap, sync::Arc};

use rpds::RedBlackTreeMapSync as Map;
use tidemark_wire::queue_admin::{HOLD, TOPICS, items};

/// A value of `tidemark.share.hold`.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueueHold {
    Off,
    /// Beyond the limit, the oldest records return to retention.
    Release,
    /// At the limit, producers must wait.
    Refuse,
}

impl QueueHold {
    pub fn of(settings: &BTreeMap<String, String>) -> Self {
        match settings.get(HOLD).map(|value| value.trim()) {
            Some("release") => Self::Release,
            Some("refuse") => Self::Refuse,
            _ => Self::Off,
        }
    }
}

/// The groups that name one topic, each with its hold.
#[doc(hidden)]
pub type StoredQueues = Arc<BTreeMap<String, QueueHold>>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct QueueTopics(pub Map<String, StoredQueues>);

impl QueueTopics {
    /// Enters a group under the topics that its settings name, or removes it from them.
    pub fn enter(&mut self, group: &str, settings: &BTreeMap<String, String>, is_present: bool) {
        for topic in items(settings.get(TOPICS).map_or("", String::as_str)) {
            let mut groups = self.0.get(topic).cloned().unwrap_or_default();
            if is_present {
                Arc::make_mut(&mut groups).insert(group.to_owned(), QueueHold::of(settings));
            } else {
                Arc::make_mut(&mut groups).remove(group);
            }
            if groups.is_empty() {
                self.0.remove_mut(topic);
            } else {
                self.0.insert_mut(topic.to_owned(), groups);
            }
        }
    }
}

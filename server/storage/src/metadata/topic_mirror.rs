//! The metadata of a topic that is a copy from another cluster: its source, its state, and the mirror process that may
//! append to it. `controller` decides the state changes.

use uuid::Uuid;

/// The source and state of a mirrored topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMirror {
    /// The id of the cluster that the records come from.
    pub source_cluster_id: String,
    /// The source topic's id, or nil if the source cluster has no topic ids.
    pub source_topic_id: Uuid,
    /// The source topic's name.
    pub source_topic: String,
    /// The epoch of the mirror process that may append. Each takeover increases it and fences the earlier processes.
    pub epoch: i32,
    /// The state of the copy.
    pub state: MirrorState,
}

/// The state of a mirrored topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorState {
    /// A mirror process is the only writer.
    Mirroring,
    /// The source no longer matches the copy, for the given reason. Nothing is appended until an operator intervenes.
    Stopped(String),
    /// Producers are still refused while the transactions that were open in the source are ended.
    Promoting,
    /// The topic is an ordinary writable topic.
    Promoted,
    /// `mirror reverse` is preparing the topic for a failback, and is its only writer.
    Reversing,
    /// The copy is ready for a mirror process to claim it.
    Waiting,
}

impl TopicMirror {
    /// Whether producers are refused.
    pub fn is_read_only(&self) -> bool {
        self.state != MirrorState::Promoted
    }

    /// The error message for a producer. It names the source and explains how to make the topic writable.
    pub fn refusal(&self, topic: &str) -> String {
        let Self { source_cluster_id, source_topic, .. } = self;
        format!(
            "topic {topic} is a copy of topic {source_topic} of cluster {source_cluster_id}, and only its mirror writes to it; \
             `tidemark mirror promote {topic}` makes it writable"
        )
    }
}

//! What the metadata says of a topic that is a copy of another cluster's: where its records come from, which mirror process may append
//! them, and whether it still is a copy. Not here: who may change that (`controller`), and the records themselves.

use uuid::Uuid;

/// The source of a mirrored topic, and how its mirroring stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicMirror {
    /// The id of the cluster that the records come from.
    pub source_cluster_id: String,
    /// The source topic's id; nil if the source cluster knows none.
    pub source_topic_id: Uuid,
    /// The source topic's name.
    pub source_topic: String,
    /// Which mirror process may append: each one that takes the topic over has a higher epoch, and fences those below.
    pub epoch: i32,
    /// How it stands.
    pub state: MirrorState,
}

/// How the mirroring of a topic stands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MirrorState {
    /// A mirror process appends what the source has; nobody else does.
    Mirroring,
    /// Nobody appends, because the source is not what was copied any more; the text says why. An operator decides.
    Stopped(String),
    /// Nobody appends: what the source's producers left open is being ended.
    Promoting,
    /// It is a topic like any other, which producers write to.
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

    /// What a refused producer is told: who feeds the topic, and what makes it writable.
    pub fn refusal(&self, topic: &str) -> String {
        let Self { source_cluster_id, source_topic, .. } = self;
        format!(
            "topic {topic} is a copy of topic {source_topic} of cluster {source_cluster_id}, and only its mirror writes to it; \
             `tidemark mirror promote {topic}` makes it writable"
        )
    }
}

//! MirrorMaker 2's replication policies: which topics a flow copies, and what the copies are called.

use crate::{TopicRule, relay::pattern::Patterns};

pub(super) const HEARTBEATS: &str = "heartbeats";

#[derive(Debug, Clone)]
pub(super) struct Policy {
    pub source: String,
    pub target: String,
    /// `IdentityReplicationPolicy` keeps the names, except those of heartbeat topics.
    pub is_identity: bool,
    pub separator: String,
    /// The separator in the names of internal topics.
    pub internal_separator: String,
    pub include: Patterns,
    pub exclude: Patterns,
    pub copies_heartbeats: bool,
    /// The policy of the opposite flow, if that is enabled.
    pub reverse: Option<Box<Policy>>,
}

impl Policy {
    pub fn checkpoints_topic(&self) -> String {
        [&self.source, "checkpoints", "internal"].join(&self.internal_separator)
    }

    /// The topic is named after the cluster that does not hold it.
    pub fn offset_syncs_topic(&self, is_on_target: bool) -> String {
        let other = if is_on_target { &self.source } else { &self.target };
        ["mm2-offset-syncs", other, "internal"].join(&self.internal_separator)
    }

    fn is_heartbeats(&self, topic: &str) -> bool {
        topic.rsplit(&self.separator).next() == Some(HEARTBEATS)
    }

    fn keeps_name(&self, topic: &str) -> bool {
        self.is_identity && !topic.ends_with(HEARTBEATS)
    }

    fn is_internal(&self, topic: &str) -> bool {
        let is_mirror_makers = |separator: &str| {
            let stem = topic.strip_suffix("internal").and_then(|rest| rest.strip_suffix(separator));
            stem.is_some_and(|stem| stem.starts_with("mm2") || stem.ends_with(&format!("{separator}checkpoints")))
        };
        topic.starts_with("__")
            || topic.starts_with('.')
            || is_mirror_makers(".")
            || is_mirror_makers(&self.internal_separator)
    }

    /// Whether the topic's records have come from the target, or would come back from it under the same name.
    fn is_cycle(&self, topic: &str) -> bool {
        if self.keeps_name(topic) {
            return self.reverse.as_ref().is_some_and(|reverse| reverse.keeps_name(topic) && reverse.contains(topic));
        }
        let Self { separator, target, .. } = self;
        format!("{separator}{topic}").contains(&format!("{separator}{target}{separator}"))
    }
}

#[deny(clippy::missing_trait_methods)]
impl TopicRule for Policy {
    fn contains(&self, topic: &str) -> bool {
        let is_selected = self.include.matches(topic) && !self.exclude.matches(topic);
        (is_selected || (self.copies_heartbeats && self.is_heartbeats(topic)))
            && !self.is_internal(topic)
            && !self.is_cycle(topic)
    }

    fn copy_of(&self, topic: &str) -> String {
        if self.keeps_name(topic) { topic.to_owned() } else { format!("{}{}{topic}", self.source, self.separator) }
    }

    fn has_priority(&self, _topic: &str) -> bool {
        false
    }

    fn is_discarded(&self, _topic: &str) -> bool {
        false
    }

    fn is_withheld(&self, _topic: &str) -> bool {
        false
    }

    fn bytes_left(&self) -> Option<u64> {
        None
    }
}

//! The rules that were in force earlier. Sessions may still have messages in the topics that those have led to.
//! `session::rule_changes` stores them.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_system::RwLock;

use crate::rules::{Rules, Target};

pub(crate) use tidemark_server_gateway::PartitionId;
pub(crate) type Offsets = BTreeMap<PartitionId, i64>;

/// The replacement of one list of rules.
#[derive(Debug, Clone)]
pub(crate) struct RuleChange {
    /// The replaced rules.
    pub rules: Rules,
    /// The sessions up to this epoch were last connected before the change.
    pub epoch_max: i64,
    pub at_ms: i64,
    /// The brokers that still had the replaced rules then.
    pub pending: Vec<i32>,
    /// Where the topics of the old and the new rules ended when the first broker changed, and when the last did.
    pub starts: Offsets,
    pub ends: Offsets,
}

/// The changes, by the keys of their rows.
#[derive(Default)]
pub(crate) struct FormerRules(pub RwLock<BTreeMap<String, Arc<RuleChange>>>);

impl FormerRules {
    /// Returns the changes, oldest first.
    pub fn all(&self) -> Vec<Arc<RuleChange>> {
        let mut all: Vec<_> = self.0.read().values().cloned().collect();
        all.sort_by_key(|change| change.epoch_max);
        all
    }

    /// Returns the target of a name if the rules of the record's time have mapped it to this topic. During a rolling
    /// change, both the old and the new rules are in force. `place` returns the record's partition, offset and timestamp.
    pub fn target(
        &self,
        current: &Rules,
        name: &str,
        topic: &str,
        place: impl Fn() -> Option<(PartitionId, i64, i64)>,
    ) -> Option<Target> {
        let (all, now) = (self.0.read(), current.target(name).ok()?);
        if all.is_empty() {
            return (now.topic == topic).then_some(now);
        }
        let (partition, offset, timestamp_ms) = place()?;
        let is_below = |offsets: &Offsets| offsets.get(&partition).is_some_and(|end| offset < *end);
        // The rules after this change did not exist yet. The time reveals a volatile log that has begun again.
        let next = all
            .values()
            .filter(|one| is_below(&one.starts) && timestamp_ms <= one.at_ms)
            .map(|one| one.epoch_max)
            .min();
        if next.is_none() && now.topic == topic {
            return Some(now);
        }
        let mut in_force = all.values().filter(|one| {
            next.is_none_or(|next| one.epoch_max <= next) && (!one.pending.is_empty() || is_below(&one.ends))
        });
        let former = in_force.find_map(|one| one.rules.target(name).ok().filter(|target| target.topic == topic))?;
        Some(Target { owner: now.owner.or(former.owner), ..former })
    }
}

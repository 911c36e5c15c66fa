//! Recomputes the target assignment after the group epoch has increased, at most once per assignment interval and with
//! the assignor that most members prefer. `assign` has the assignors.

use std::{
    collections::{BTreeMap, BTreeSet, hash_map::DefaultHasher},
    hash::{Hash, Hasher},
    sync::Arc,
};

use uuid::Uuid;

use super::{
    assign::{Assignor, AssignorMember, Subscriptions},
    effects::Step,
    group::Group,
    topics::Topics,
};
use crate::group::{
    error::GroupError,
    record::{ConsumerGroupRecord, ConsumerMember, Partitions, TargetEpoch},
};

impl Group {
    /// A hash of the subscribed topics' metadata that affects the assignment, or 0 if there are no such topics.
    pub(super) fn topics_hash(&self, topics: &Topics) -> i64 {
        let of_regexes = self.regexes.values().flat_map(|regex| &regex.topics);
        let names: BTreeSet<&String> = self.tally.topics.keys().chain(of_regexes).collect();
        // This hasher has fixed keys. If its algorithm ever changes, groups rebalance once.
        let mut hasher = DefaultHasher::new();
        let mut is_empty = true;
        for (name, topic) in names.into_iter().filter_map(|name| Some((name, topics.get(name)?))) {
            (name, topic.id, topic.partitions).hash(&mut hasher);
            is_empty = false;
        }
        if is_empty { 0 } else { hasher.finish() as i64 }
    }

    /// Computes a new target if the epoch has increased and the assignment interval has passed.
    pub(super) fn assign_if_due(&mut self, step: &mut Step<'_>) -> Result<(), GroupError> {
        let epoch = self.epoch();
        let interval_ms = i64::from(step.times.assignment_interval_ms);
        let assigned_ms = self.target_epoch.map_or(0, |target| target.assigned_ms);
        // A clock that was set back must not delay the assignment.
        let is_early = (0..interval_ms).contains(&step.now.wall_ms.saturating_sub(assigned_ms));
        if self.assignment_epoch() >= epoch || is_early {
            return Ok(());
        }
        let preferred = self.tally.preferred_assignor().and_then(Assignor::of_name);
        let assignor = preferred.or(step.config.consumer.assignors.first().copied()).unwrap_or(Assignor::Uniform);
        let targets = self.shared_out(assignor, step.topics);
        let members = targets.len();
        for (id, target) in targets {
            if self.targets.get(&id).is_none_or(|before| **before != target) {
                self.put(ConsumerGroupRecord::Target(id, Some(Arc::new(target))), step);
            }
        }
        tracing::info!(group = self.id, epoch, members, assignor = assignor.name(), "computed a new target assignment");
        let target_epoch = TargetEpoch { epoch, assigned_ms: step.now.wall_ms };
        self.put(ConsumerGroupRecord::TargetEpoch(Some(target_epoch)), step);
        Ok(())
    }

    fn shared_out(&self, assignor: Assignor, topics: &Topics) -> Vec<(Arc<str>, Partitions)> {
        let (subscriptions, of_members) = self.subscriptions(topics);
        let nothing = Partitions::new();
        let members = self.members.iter().zip(of_members).map(|((id, member), subscription)| AssignorMember {
            id,
            instance_id: member.instance_id.as_deref(),
            subscription,
            target: self.targets.get(id).map_or(&nothing, |target| target),
        });
        let members: Vec<AssignorMember<'_>> = members.collect();
        let targets = assignor.assign(&members, &subscriptions);
        self.members.keys().cloned().zip(targets).collect()
    }

    /// The distinct subscriptions, and the index of each member's subscription.
    fn subscriptions(&self, topics: &Topics) -> (Subscriptions, Vec<usize>) {
        let count = self.members.len();
        let is_one = self.tally.regexes.is_empty() && self.tally.topics.values().all(|readers| *readers == count);
        let mut known: BTreeMap<(&BTreeSet<String>, Option<&str>), usize> = BTreeMap::new();
        let mut subscriptions = Subscriptions::default();
        let of_members = self.members.values().map(|member| {
            // Skip hashing a possibly long subscription if all members share it.
            if is_one && !subscriptions.lists.is_empty() {
                return 0;
            }
            *known.entry((&member.topics, member.regex())).or_insert_with(|| {
                let read = self.topics_of(member).filter_map(|name| topics.get(name));
                subscriptions.add(read.map(|topic| (topic.id, topic.partitions)).collect())
            })
        });
        let of_members = of_members.collect();
        (subscriptions, of_members)
    }

    /// The topics that a member subscribes to by name or regular expression, possibly with duplicates.
    fn topics_of<'g>(&'g self, member: &'g ConsumerMember) -> impl Iterator<Item = &'g String> {
        let by_regex = member.regex().and_then(|regex| self.regexes.get(regex));
        member.topics.iter().chain(by_regex.into_iter().flat_map(|regex| &regex.topics))
    }

    /// Whether a member reads a topic.
    pub(super) fn reads(&self, member: &ConsumerMember, topic_id: Uuid, topics: &Topics) -> bool {
        let Some(name) = topics.name_of(topic_id) else { return false };
        let by_regex = member.regex().and_then(|regex| self.regexes.get(regex));
        member.topics.contains(name) || by_regex.is_some_and(|regex| regex.topics.contains(name))
    }
}

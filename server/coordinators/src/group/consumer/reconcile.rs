//! Moves a member from its current assignment to its target. It first revokes the partitions that it must give up, and
//! receives a partition only after the previous owner has released it.

use std::sync::Arc;

use uuid::Uuid;

use super::{effects::Step, group::Group};
use crate::group::{
    error::GroupError,
    record::{ConsumerGroupRecord, CurrentAssignment, MemberState, OwnedPartitions, Partitions},
};

/// The input for reconciling one member.
struct Reconciliation<'a, Reads, Free> {
    current: &'a CurrentAssignment,
    target: &'a Partitions,
    target_epoch: i32,
    /// The partitions that the member reports owning, if it reported any.
    owned: Option<&'a Partitions>,
    /// Whether the member subscribes to a topic.
    reads: Reads,
    /// Whether no other member owns a partition or is still revoking it.
    is_free: Free,
}

impl Group {
    /// Advances a member as far as possible. Returns true if its assignment changed.
    pub(super) fn reconcile(
        &mut self,
        id: &Arc<str>,
        reads_other_topics: bool,
        owned: Option<&Partitions>,
        step: &mut Step<'_>,
    ) -> Result<bool, GroupError> {
        let (current, target_epoch, nothing) = (self.current(id), self.assignment_epoch(), Partitions::new());
        if !reads_other_topics && current.is_reconciled_to(target_epoch) {
            return Ok(false);
        }
        let way = Reconciliation {
            current,
            target: self.targets.get(id).map_or(&nothing, |target| target),
            target_epoch,
            owned,
            reads: |topic_id: Uuid| {
                self.members.get(id).is_some_and(|member| self.reads(member, topic_id, step.topics))
            },
            // A partition that this member has just revoked may be assigned to it again.
            is_free: |partition: (Uuid, i32)| self.owners.get(&partition).is_none_or(|owner| owner == id),
        };
        let Some(next) = way.next(reads_other_topics)?.filter(|next| next != current) else { return Ok(false) };
        let is_reassigned = next.assigned != current.assigned;
        self.put(ConsumerGroupRecord::Current(id.clone(), Some(next)), step);
        self.watch_revocation(id, step);
        Ok(is_reassigned)
    }
}

impl<Reads: Fn(Uuid) -> bool, Free: Fn((Uuid, i32)) -> bool> Reconciliation<'_, Reads, Free> {
    fn next(&self, reads_other_topics: bool) -> Result<Option<CurrentAssignment>, GroupError> {
        let current = self.current;
        Ok(match current.state {
            MemberState::Stable if current.epoch != self.target_epoch => Some(self.advance(current.epoch)),
            MemberState::UnrevokedPartitions if !self.still_has(&current.revoking) => Some(self.advance(current.epoch)),
            MemberState::UnreleasedPartitions => Some(self.advance(current.epoch)),
            MemberState::Stable | MemberState::UnrevokedPartitions if reads_other_topics => self.give_up_topics(),
            MemberState::Stable | MemberState::UnrevokedPartitions => None,
            // A newer broker wrote this state, so the member must restart without partitions.
            MemberState::Unknown if self.owned.is_some_and(Partitions::is_empty) => {
                Some(self.advance(self.target_epoch))
            }
            MemberState::Unknown => return Err(GroupError::FencedMemberEpoch),
        })
    }

    /// Whether the member still owns any of these partitions. Without a report, assume that it does.
    fn still_has(&self, revoking: &OwnedPartitions) -> bool {
        let has = |(topic_id, partitions): (&Uuid, &std::collections::BTreeSet<i32>)| {
            let revoking = revoking.get(topic_id);
            revoking.is_some_and(|revoking| partitions.iter().any(|partition| revoking.contains_key(partition)))
        };
        self.owned.is_none_or(|owned| owned.iter().any(has))
    }

    /// Takes one step towards the target. Revocations come first. Free partitions are assigned with the new epoch, and
    /// the others once they are released.
    fn advance(&self, epoch: i32) -> CurrentAssignment {
        let (mut assigned, mut revoking, mut is_waiting) = (OwnedPartitions::new(), OwnedPartitions::new(), false);
        let is_target = |topic_id: &Uuid, partition: &i32| {
            self.target.get(topic_id).is_some_and(|partitions| partitions.contains(partition))
                && (self.reads)(*topic_id)
        };
        for (topic_id, partitions) in &self.current.assigned {
            for (partition, since) in partitions {
                let kept = if is_target(topic_id, partition) { &mut assigned } else { &mut revoking };
                kept.entry(*topic_id).or_default().insert(*partition, *since);
            }
        }
        let previous_epoch = self.current.epoch;
        if !revoking.is_empty() && self.still_has(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return CurrentAssignment { epoch, previous_epoch, state, assigned, revoking };
        }
        for (topic_id, partitions) in self.target.iter().filter(|(topic_id, _)| (self.reads)(**topic_id)) {
            for partition in partitions {
                if assigned.get(topic_id).is_some_and(|partitions| partitions.contains_key(partition)) {
                    continue;
                }
                if (self.is_free)((*topic_id, *partition)) {
                    assigned.entry(*topic_id).or_default().insert(*partition, self.target_epoch);
                } else {
                    is_waiting = true;
                }
            }
        }
        let state = if is_waiting { MemberState::UnreleasedPartitions } else { MemberState::Stable };
        CurrentAssignment {
            epoch: self.target_epoch,
            previous_epoch,
            state,
            assigned,
            revoking: OwnedPartitions::new(),
        }
    }

    /// Revokes the partitions of unsubscribed topics without waiting for a new target.
    fn give_up_topics(&self) -> Option<CurrentAssignment> {
        let (assigned, given_up): (OwnedPartitions, OwnedPartitions) =
            self.current.assigned.clone().into_iter().partition(|(topic_id, _)| (self.reads)(*topic_id));
        if given_up.is_empty() {
            return None;
        }
        let mut revoking = self.current.revoking.clone();
        for (topic_id, partitions) in given_up {
            revoking.entry(topic_id).or_default().extend(partitions);
        }
        let next = CurrentAssignment { previous_epoch: self.current.epoch, assigned, ..self.current.clone() };
        Some(match self.still_has(&revoking) {
            true => CurrentAssignment { state: MemberState::UnrevokedPartitions, revoking, ..next },
            false => next,
        })
    }
}

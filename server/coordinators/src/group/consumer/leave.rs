//! Removes members that leave or are fenced, and handles the temporary leave of static members.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    effects::Step,
    group::Group,
    message::{ConsumerHeartbeat, ConsumerHeartbeatResponse, LEAVES_FOR_NOW},
};
use crate::group::{
    error::GroupError,
    record::{ConsumerGroupRecord, CurrentAssignment, OwnedPartitions},
};

impl Group {
    /// Handles a heartbeat that leaves the group, permanently or temporarily.
    pub(super) fn leave(
        &mut self,
        request: ConsumerHeartbeat,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        let id = self.known(&request.member_id, request.instance_id.as_deref())?;
        let (group, epoch) = (&self.id, request.member_epoch);
        tracing::info!(group, member = %id, epoch, "a member left the consumer group");
        if request.instance_id.is_some() && epoch == LEAVES_FOR_NOW {
            self.leave_for_now(&id, step);
        } else {
            self.fence(&[id], step);
        }
        Ok(ConsumerHeartbeatResponse {
            member_id: request.member_id,
            member_epoch: epoch,
            heartbeat_interval_ms: 0,
            assignment: None,
        })
    }

    /// Keeps a static member's assignment until its session expires. When it returns, its partitions count as owned
    /// from the start.
    fn leave_for_now(&mut self, id: &Arc<str>, step: &mut Step<'_>) {
        let current = self.current(id).clone();
        let assigned = current.assigned.into_iter().map(|(topic_id, partitions)| {
            let partitions = partitions.into_keys().map(|partition| (partition, 0));
            (topic_id, partitions.collect())
        });
        let away = CurrentAssignment {
            epoch: LEAVES_FOR_NOW,
            assigned: assigned.collect(),
            revoking: OwnedPartitions::new(),
            ..current
        };
        self.put(ConsumerGroupRecord::Current(id.clone(), Some(away)), step);
    }

    /// Looks up a member and validates its instance id.
    pub(super) fn known(&self, member_id: &str, instance_id: Option<&str>) -> Result<Arc<str>, GroupError> {
        match instance_id {
            None => self.members.get_key_value(member_id).map(|(id, _)| id.clone()).ok_or(GroupError::UnknownMemberId),
            Some(instance_id) => match self.statics.get(instance_id) {
                None => Err(GroupError::UnknownMemberId),
                Some(known) if **known != *member_id => Err(GroupError::FencedInstanceId),
                Some(known) => Ok(known.clone()),
            },
        }
    }

    /// Removes members. If only classic members remain, the group becomes a classic group.
    pub(super) fn fence(&mut self, ids: &[Arc<str>], step: &mut Step<'_>) {
        if ids.is_empty() {
            return;
        }
        step.out.becomes_classic = self.is_classic_without(ids, 0, step.config);
        step.out.has_to_rebalance = true;
        ids.iter().for_each(|id| self.remove(id, step));
        if !step.out.becomes_classic {
            self.forget_regexes(step);
            self.renew_epoch(true, step);
        }
    }

    pub(super) fn remove(&mut self, id: &Arc<str>, step: &mut Step<'_>) {
        self.put(ConsumerGroupRecord::Current(id.clone(), None), step);
        self.put(ConsumerGroupRecord::Target(id.clone(), None), step);
        self.put(ConsumerGroupRecord::Member(id.clone(), None), step);
    }

    /// Deletes the regular expressions that no member subscribes to any more.
    pub(super) fn forget_regexes(&mut self, step: &mut Step<'_>) {
        let unused = |regex: &&String| !self.tally.regexes.contains_key(*regex);
        let unused: Vec<String> = self.regexes.keys().filter(unused).cloned().collect();
        unused.into_iter().for_each(|regex| self.put(ConsumerGroupRecord::Regex(regex, None), step));
    }

    /// The tombstones for all records of the group.
    pub fn tombstones(&self) -> Vec<ConsumerGroupRecord> {
        let ids: BTreeSet<&Arc<str>> =
            self.members.keys().chain(self.current.keys()).chain(self.targets.keys()).collect();
        let of_member = |id: &Arc<str>| {
            [
                ConsumerGroupRecord::Current(id.clone(), None),
                ConsumerGroupRecord::Target(id.clone(), None),
                ConsumerGroupRecord::Member(id.clone(), None),
            ]
        };
        let members = ids.into_iter().flat_map(of_member);
        let regexes = self.regexes.keys().map(|regex| ConsumerGroupRecord::Regex(regex.clone(), None));
        let whole = [
            ConsumerGroupRecord::TargetEpoch(None),
            ConsumerGroupRecord::PartitionMetadata(false),
            ConsumerGroupRecord::Group(None),
        ];
        members.chain(regexes).chain(whole).collect()
    }
}

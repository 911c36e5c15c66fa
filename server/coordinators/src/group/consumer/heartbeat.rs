//! Handles ConsumerGroupHeartbeat. `target` computes the assignment, and `reconcile` moves each member towards it.

use std::sync::Arc;

use super::{
    effects::Step,
    group::Group,
    message::{ConsumerHeartbeat, ConsumerHeartbeatResponse, LEAVES, LEAVES_FOR_NOW},
    regex::check_regex,
};
use crate::group::{
    error::GroupError,
    record::{ConsumerGroupRecord, ConsumerMember, CurrentAssignment, OwnedPartitions, Partitions},
};

/// How a member's subscription has changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct SubscriptionChange {
    /// The subscription has changed.
    pub is_other: bool,
    /// The change takes effect immediately, because no regular expression has to be resolved first.
    pub is_resolved: bool,
}

impl Group {
    /// Handles a heartbeat, which may also join or leave the group.
    ///
    /// # Errors
    /// See [`GroupError`]. The caller must then revert the changes.
    pub fn heartbeat(
        &mut self,
        request: ConsumerHeartbeat,
        step: &mut Step<'_>,
    ) -> Result<ConsumerHeartbeatResponse, GroupError> {
        if self.is_dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if matches!(request.member_epoch, LEAVES | LEAVES_FOR_NOW) {
            return self.leave(request, step);
        }
        self.check_group_size(&request.member_id, request.instance_id.as_deref(), step)?;
        let joins = request.member_epoch == 0;
        let id = match joins {
            true => self.admit(&request.member_id, request.instance_id.as_deref(), false, step)?,
            false => self.check_epoch(&request)?,
        };
        let is_full = request.rebalance_timeout_ms.is_some()
            && (request.topics.is_some() || request.regex.is_some())
            && request.owned.is_some();
        let owned = request.owned.clone();
        self.describable_topics.clone_from(&request.describable_topics);
        let metadata = self.updated_metadata(&id, request);
        let change = self.update(&id, metadata, step)?;
        if change.is_resolved || self.seen_topics != step.topics.version() {
            self.renew_epoch(change.is_resolved, step);
        }
        self.assign_if_due(step)?;
        let is_reassigned = self.reconcile(&id, change.is_other, owned.as_ref(), step)?;
        self.touch(&id, step);
        let current = self.current(&id);
        Ok(ConsumerHeartbeatResponse {
            member_id: id.to_string(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: step.times.heartbeat_interval_ms,
            assignment: (joins || is_full || is_reassigned).then(|| partitions(&current.assigned)),
        })
    }

    /// Checks the group size limit for a new member. A restarted static member already counts under its old id
    /// (KAFKA-20601).
    pub(super) fn check_group_size(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        step: &Step<'_>,
    ) -> Result<(), GroupError> {
        let max = usize::try_from(step.config.consumer.group_size_max).unwrap_or(0);
        let is_known = self.members.contains_key(member_id)
            || instance_id.is_some_and(|instance_id| self.statics.contains_key(instance_id));
        match self.members.len() >= max && !is_known {
            true => Err(GroupError::GroupMaxSizeReached),
            false => Ok(()),
        }
    }

    /// Admits a new or previously fenced member. A static member replaces its previous instance, which must have left
    /// if both use the consumer protocol.
    pub(super) fn admit(
        &mut self,
        member_id: &str,
        instance_id: Option<&str>,
        is_classic: bool,
        step: &mut Step<'_>,
    ) -> Result<Arc<str>, GroupError> {
        let id: Arc<str> = member_id.into();
        if let Some(former) = instance_id.and_then(|instance_id| self.statics.get(instance_id)).cloned() {
            let was_classic = self.members.get(&former).is_some_and(|member| member.classic.is_some());
            if !is_classic && !was_classic && self.current(&former).epoch != LEAVES_FOR_NOW {
                return Err(GroupError::UnreleasedInstanceId);
            }
            self.replace(&former, &id, step);
        }
        tracing::info!(group = self.id, member = %id, is_classic, "a member joins the consumer group");
        Ok(id)
    }

    /// Moves a static member's state and assignment to its new id.
    fn replace(&mut self, former: &Arc<str>, id: &Arc<str>, step: &mut Step<'_>) {
        let (member, target) = (self.members.get(former).cloned(), self.targets.get(former).cloned());
        let current = CurrentAssignment { epoch: 0, previous_epoch: 0, ..self.current(former).clone() };
        self.remove(former, step);
        self.put(ConsumerGroupRecord::Member(id.clone(), member), step);
        self.put(ConsumerGroupRecord::Target(id.clone(), Some(target.unwrap_or_default())), step);
        self.put(ConsumerGroupRecord::Current(id.clone(), Some(current)), step);
    }

    /// Validates the member epoch. The previous epoch is accepted too, because the last response may have been lost.
    fn check_epoch(&self, request: &ConsumerHeartbeat) -> Result<Arc<str>, GroupError> {
        let id = self.known(&request.member_id, request.instance_id.as_deref())?;
        let current = self.current(&id);
        let has_only_its_own = || request.owned.as_ref().is_some_and(|owned| is_within(owned, &current.assigned));
        match request.member_epoch {
            epoch if epoch == current.epoch => Ok(id),
            epoch if epoch < current.epoch && epoch == current.previous_epoch && has_only_its_own() => Ok(id),
            _ => Err(GroupError::FencedMemberEpoch),
        }
    }

    /// The member's metadata after this heartbeat, or `None` if it is unchanged.
    fn updated_metadata(&self, id: &Arc<str>, request: ConsumerHeartbeat) -> Option<ConsumerMember> {
        let known = self.members.get(id);
        let is_unset = request.rack_id.is_none()
            && request.rebalance_timeout_ms.is_none()
            && request.topics.is_none()
            && request.regex.is_none()
            && request.assignor.is_none();
        let is_same = |known: &ConsumerMember| {
            known.classic.is_none()
                && known.client_id == request.client_id
                && known.client_host == request.client_host
                && (request.instance_id.is_none() || request.instance_id == known.instance_id)
        };
        if is_unset && known.is_some_and(|known| is_same(known)) {
            return None;
        }
        let known = known.map_or_else(default_member, |known| (**known).clone());
        Some(ConsumerMember {
            instance_id: request.instance_id.or(known.instance_id),
            rack_id: request.rack_id.or(known.rack_id),
            client_id: request.client_id,
            client_host: request.client_host,
            topics: request.topics.map_or(known.topics, |topics| topics.into_iter().collect()),
            regex: request.regex.or(known.regex),
            rebalance_timeout_ms: request.rebalance_timeout_ms.unwrap_or(known.rebalance_timeout_ms),
            assignor: request.assignor.or(known.assignor),
            classic: None,
        })
    }

    /// Stores a member's new metadata.
    pub(super) fn update(
        &mut self,
        id: &Arc<str>,
        metadata: Option<ConsumerMember>,
        step: &mut Step<'_>,
    ) -> Result<SubscriptionChange, GroupError> {
        let known = self.members.get(id);
        let has_regexes = !self.tally.regexes.is_empty();
        let Some(metadata) = metadata.filter(|metadata| known.is_none_or(|known| **known != *metadata)) else {
            if has_regexes {
                self.watch_regexes(step);
            }
            return Ok(SubscriptionChange::default());
        };
        let has_other_topics = match known {
            Some(known) => known.topics != metadata.topics,
            None => !metadata.topics.is_empty(),
        };
        let before = known.map_or_else(|| default_member().regex, |known| known.regex.clone());
        let has_other_regex = before != metadata.regex;
        let is_resolved = match (metadata.regex(), before.is_some_and(|before| !before.is_empty())) {
            (Some(regex), _) if !self.tally.regexes.contains_key(regex) => {
                check_regex(regex)?;
                false
            }
            (Some(regex), _) => self.regexes.contains_key(regex),
            (None, had_one) => had_one,
        };
        self.put(ConsumerGroupRecord::Member(id.clone(), Some(Box::new(metadata))), step);
        self.forget_regexes(step);
        if !self.tally.regexes.is_empty() {
            self.watch_regexes(step);
        }
        Ok(SubscriptionChange {
            is_other: has_other_topics || has_other_regex,
            is_resolved: has_other_topics || (has_other_regex && is_resolved),
        })
    }
}

/// The default metadata of a new member, as Kafka writes it.
fn default_member() -> ConsumerMember {
    ConsumerMember { regex: Some(String::new()), rebalance_timeout_ms: -1, ..ConsumerMember::default() }
}

/// The owned partitions without their epochs.
pub(super) fn partitions(owned: &OwnedPartitions) -> Partitions {
    owned.iter().map(|(topic_id, partitions)| (*topic_id, partitions.keys().copied().collect())).collect()
}

fn is_within(owned: &Partitions, assigned: &OwnedPartitions) -> bool {
    let has_all = |partitions: &std::collections::BTreeMap<i32, i32>, wanted: &std::collections::BTreeSet<i32>| {
        wanted.iter().all(|partition| partitions.contains_key(partition))
    };
    owned.iter().all(|(topic_id, wanted)| assigned.get(topic_id).is_some_and(|has| has_all(has, wanted)))
}

//! Serves classic-protocol members in a group that uses the consumer protocol.
//!
//! JoinGroup acts as a full heartbeat, SyncGroup fetches the resulting assignment, and Heartbeat signals when to
//! rejoin. The generation is the member epoch. `migration` converts the group itself.

use std::sync::Arc;

use super::{
    effects::Step,
    embedded::{CONSUMER, Subscription, write_assignment},
    group::Group,
    heartbeat::partitions,
};
use crate::group::{
    config::MigrationPolicy,
    error::GroupError,
    message::{Heartbeat, JoinError, JoinGroup, JoinResponse, LeavingMember, LeftMember, SyncGroup, SyncResponse},
    record::{ClassicMember, ConsumerMember, MemberState},
};

impl Group {
    /// Handles JoinGroup. The response may be sent once the changes are committed.
    ///
    /// # Errors
    /// See [`JoinError`]. The caller must then revert the changes.
    pub fn classic_join(
        &mut self,
        request: JoinGroup,
        new_id: impl FnOnce() -> String,
        step: &mut Step<'_>,
    ) -> Result<JoinResponse, JoinError> {
        let is_unknown = request.member_id.is_empty();
        let member_id = if is_unknown { new_id() } else { request.member_id.clone() };
        let joined = self.join_as_classic(request, &member_id, is_unknown, step);
        joined.map_err(|error| JoinError {
            error,
            member_id: if error == GroupError::MemberIdRequired { member_id } else { String::new() },
        })
    }

    fn join_as_classic(
        &mut self,
        request: JoinGroup,
        member_id: &str,
        is_unknown: bool,
        step: &mut Step<'_>,
    ) -> Result<JoinResponse, GroupError> {
        let names = || request.protocols.iter().map(|(name, _)| name.as_str());
        if step.config.consumer.migration_policy == MigrationPolicy::Disabled {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        self.check_group_size(member_id, request.group_instance_id.as_deref(), step)?;
        let Some((protocol_name, metadata)) = request.protocols.first().cloned() else {
            return Err(GroupError::InconsistentGroupProtocol);
        };
        if request.protocol_type != CONSUMER || !self.tally.supports_any(names()) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let instance_id = request.group_instance_id.as_deref();
        if is_unknown && instance_id.is_none() && request.requires_known_member_id {
            return Err(GroupError::MemberIdRequired);
        }
        let subscription = Subscription::read(&metadata, step.topics).ok_or(GroupError::Unknown)?;
        let former = instance_id.and_then(|instance_id| self.statics.get(instance_id)).cloned();
        let uses_consumer_protocol =
            |id: &Arc<str>| self.members.get(id).is_some_and(|member| member.classic.is_none());
        let replaces_last = former.filter(uses_consumer_protocol);
        let replaces_last = replaces_last.is_some_and(|former| self.is_classic_without(&[former], 1, step.config));
        let id = match instance_id {
            Some(_) if !is_unknown => self.known(member_id, instance_id)?,
            _ => self.admit(member_id, instance_id, true, step)?,
        };
        let rebalance_timeout_ms = request.rebalance_timeout_ms;
        let member_metadata = self.classic_metadata(&id, request, &subscription);
        let change = self.update(&id, Some(member_metadata), step)?;
        if change.is_other || self.seen_topics != step.topics.version() {
            self.renew_epoch(change.is_other, step);
        }
        if !replaces_last {
            self.assign_if_due(step)?;
        }
        step.out.becomes_classic = replaces_last;
        step.out.has_to_rebalance = self.assignment_epoch() < self.epoch();
        if !(replaces_last && step.out.has_to_rebalance) {
            self.reconcile(&id, change.is_other, Some(&subscription.owned), step)?;
        }
        self.await_sync(&id, rebalance_timeout_ms, step);
        Ok(JoinResponse {
            generation_id: self.current(&id).epoch,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol_name: Some(protocol_name),
            leader: String::new(),
            skip_assignment: false,
            member_id: id.to_string(),
            members: Vec::new(),
        })
    }

    fn classic_metadata(&self, id: &str, request: JoinGroup, subscription: &Subscription) -> ConsumerMember {
        let known = self.members.get(id);
        let known = |field: fn(&ConsumerMember) -> Option<String>| known.and_then(|known| field(known));
        ConsumerMember {
            instance_id: request.group_instance_id.or_else(|| known(|known| known.instance_id.clone())),
            rack_id: subscription.rack_id.clone().or_else(|| known(|known| known.rack_id.clone())),
            client_id: request.client_id,
            client_host: request.client_host,
            topics: subscription.topics.iter().cloned().collect(),
            regex: Some(String::new()),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            assignor: known(|known| known.assignor.clone()),
            classic: Some(ClassicMember {
                session_timeout_ms: request.session_timeout_ms,
                // The metadata is copied, so that it does not keep the whole request in memory.
                protocols: crate::group::classic::distinct(request.protocols),
            }),
        }
    }

    fn await_sync(&mut self, id: &Arc<str>, rebalance_timeout_ms: i32, step: &Step<'_>) {
        self.touch(id, step);
        let at_ms = step.after(rebalance_timeout_ms);
        self.deadlines.set(id, |deadlines| (deadlines.join_ms, deadlines.sync_ms) = (None, Some(at_ms)));
    }

    /// Starts the member's rejoin timeout, unless it is already running.
    fn await_join(&mut self, id: &Arc<str>, step: &Step<'_>) {
        let at_ms = step.after(self.members.get(id).map_or(0, |member| member.rebalance_timeout_ms));
        self.deadlines.set(id, |deadlines| deadlines.join_ms = deadlines.join_ms.or(Some(at_ms)));
    }

    /// Looks up a classic member and validates its generation.
    fn known_classic(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation_id: i32,
    ) -> Result<(Arc<str>, &ClassicMember), GroupError> {
        let id = self.known(member_id, instance_id)?;
        let classic = self.members.get(&id).and_then(|member| member.classic.as_ref());
        let classic = classic.ok_or(GroupError::UnknownMemberId)?;
        if generation_id != self.current(&id).epoch {
            return Err(GroupError::IllegalGeneration);
        }
        Ok((id, classic))
    }

    /// Handles SyncGroup.
    ///
    /// # Errors
    /// See [`GroupError`].
    pub fn classic_sync(&mut self, request: SyncGroup, step: &Step<'_>) -> Result<SyncResponse, GroupError> {
        let SyncGroup { member_id, group_instance_id, generation_id, protocol_type, protocol_name, .. } = request;
        let (id, classic) = self.known_classic(&member_id, group_instance_id.as_deref(), generation_id)?;
        let (name, metadata) = classic.protocols.first().ok_or(GroupError::Unknown)?;
        let is_other = |member_metadata: &Option<String>, ours: &str| {
            member_metadata.as_ref().is_some_and(|member_metadata| member_metadata != ours)
        };
        if is_other(&protocol_type, CONSUMER) || is_other(&protocol_name, name) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let version = Subscription::read(metadata, step.topics).ok_or(GroupError::Unknown)?.version;
        let current = self.current(&id);
        if self.assignment_epoch() > current.epoch && current.state != MemberState::UnrevokedPartitions {
            self.await_join(&id, step);
            return Err(GroupError::RebalanceInProgress);
        }
        let assignment = write_assignment(version, &partitions(&current.assigned), step.topics);
        self.touch(&id, step);
        self.deadlines.set(&id, |deadlines| deadlines.sync_ms = None);
        Ok(SyncResponse { protocol_type, protocol_name, assignment })
    }

    /// Handles a classic heartbeat.
    ///
    /// # Errors
    /// [`GroupError::RebalanceInProgress`] tells the member to rejoin, but still renews its session.
    pub fn classic_heartbeat(&mut self, request: &Heartbeat, step: &Step<'_>) -> Result<(), GroupError> {
        let Heartbeat { member_id, group_instance_id, generation_id, .. } = request;
        let (id, _) = self.known_classic(member_id, group_instance_id.as_deref(), *generation_id)?;
        self.touch(&id, step);
        let current = self.current(&id);
        let has_to_join = match current.state {
            _ if current.epoch < self.assignment_epoch() => true,
            MemberState::UnrevokedPartitions => true,
            MemberState::UnreleasedPartitions => !self.waits_for_others(&id),
            _ => false,
        };
        if has_to_join {
            self.await_join(&id, step);
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Whether another member still owns a partition of this member's target.
    fn waits_for_others(&self, id: &Arc<str>) -> bool {
        let target = self.targets.get(id).into_iter().flat_map(|target| target.iter());
        let mut partitions = target.flat_map(|(topic_id, partitions)| partitions.iter().map(|one| (*topic_id, *one)));
        partitions.any(|partition| self.owners.get(&partition).is_some_and(|owner| owner != id))
    }

    /// Handles LeaveGroup for members of either protocol, by member id or instance id.
    pub fn classic_leave(&mut self, members: Vec<LeavingMember>, step: &mut Step<'_>) -> Vec<LeftMember> {
        let (mut left, mut ids) = (Vec::with_capacity(members.len()), Vec::new());
        for LeavingMember { member_id, group_instance_id, reason } in members {
            let found = match &group_instance_id {
                Some(instance_id) if member_id.is_empty() => {
                    self.statics.get(instance_id).cloned().ok_or(GroupError::UnknownMemberId)
                }
                instance_id => self.known(&member_id, instance_id.as_deref()),
            };
            let error = match found {
                Ok(id) => {
                    let reason = reason.as_deref().unwrap_or("not provided");
                    tracing::info!(group = self.id, member = %id, reason, "a member left the consumer group");
                    if !ids.contains(&id) {
                        ids.push(id);
                    }
                    None
                }
                Err(error) => Some(error),
            };
            left.push(LeftMember { member_id, group_instance_id, error });
        }
        self.fence(&ids, step);
        left
    }
}

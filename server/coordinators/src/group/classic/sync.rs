//! Handles SyncGroup, Heartbeat and the validation of offset commits for a classic group.

use std::collections::HashMap;

use bytes::Bytes;

use super::{
    effects::{Step, Token},
    group::Group,
    stored::StorePurpose,
};
use crate::group::{
    error::GroupError,
    message::{GroupState, Heartbeat, SyncGroup, SyncResponse},
};

impl Group {
    /// Handles SyncGroup. The leader's request carries the assignments of all members.
    pub fn sync(&mut self, request: SyncGroup, token: Token, step: &mut Step<'_>) {
        if let Err(error) = self.check_sync(&request) {
            return step.sync(token, Err(error));
        }
        match self.state {
            GroupState::PreparingRebalance => step.sync(token, Err(GroupError::RebalanceInProgress)),
            GroupState::CompletingRebalance => self.await_assignment(request, token, step),
            GroupState::Stable => {
                self.mark_synced(&request.member_id);
                let synced = self.synced(&request.member_id);
                step.sync(token, Ok(synced));
            }
            GroupState::Empty | GroupState::Dead => step.sync(token, Err(GroupError::UnknownMemberId)),
        }
    }

    fn check_sync(&self, request: &SyncGroup) -> Result<(), GroupError> {
        if self.state == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation_id {
            return Err(GroupError::IllegalGeneration);
        }
        let differs =
            |theirs: &Option<String>, ours: &Option<String>| theirs.is_some() && ours.is_some() && theirs != ours;
        if differs(&request.protocol_type, &self.protocol_type) || differs(&request.protocol_name, &self.protocol_name)
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn await_assignment(&mut self, request: SyncGroup, token: Token, step: &mut Step<'_>) {
        let SyncGroup { member_id, assignments, .. } = request;
        let before = self.members.get_mut(&member_id).and_then(|member| member.syncing.replace(token));
        if let Some(before) = before {
            // The client has retried, and is probably no longer waiting for the first response.
            step.sync(before, Err(GroupError::RebalanceInProgress));
        }
        self.mark_synced(&member_id);
        if self.is_leader(&member_id) {
            // Drop assignments for unknown members. Copy the others, so that they do not keep the whole request in
            // memory.
            let for_members = assignments.into_iter().filter(|(id, _)| self.members.contains_key(id));
            let assignments: HashMap<String, Bytes> =
                for_members.map(|(id, assignment)| (id, Bytes::copy_from_slice(&assignment))).collect();
            let (generation, missing) = (self.generation_id, self.without(&assignments));
            if missing > 0 {
                tracing::warn!(group = self.id, generation, missing, "the leader assigned nothing to some members");
            }
            let what = StorePurpose::Assignment { generation_id: generation, assignments: assignments.clone() };
            self.store(&assignments, what, step);
        }
    }

    fn without(&self, assignments: &HashMap<String, Bytes>) -> usize {
        self.members.keys().filter(|member_id| !assignments.contains_key(*member_id)).count()
    }

    fn mark_synced(&mut self, member_id: &str) {
        self.pending_syncs.remove(member_id);
        if self.pending_syncs.is_empty() {
            self.sync_ends_ms = None;
        }
    }

    pub(super) fn synced(&self, member_id: &str) -> SyncResponse {
        SyncResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            assignment: self.members.get(member_id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// Handles a heartbeat.
    ///
    /// # Errors
    /// An error means that the member must rejoin. [`GroupError::RebalanceInProgress`] still renews its session.
    pub fn heartbeat(&mut self, request: &Heartbeat, step: &Step<'_>) -> Result<(), GroupError> {
        if self.state == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation_id {
            return Err(GroupError::IllegalGeneration);
        }
        self.touch(&request.member_id, step);
        match self.state {
            GroupState::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Validates a transactional offset commit. Requests before version 3 carry no member. The commit neither renews a
    /// session nor waits for a rebalance.
    ///
    /// # Errors
    /// Returns the reason why the commit is not allowed.
    pub fn check_transactional_commit(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation_id: i32,
    ) -> Result<(), GroupError> {
        let is_nobodys = member_id.is_empty() && instance_id.is_none();
        match self.state {
            GroupState::Dead => return Err(GroupError::CoordinatorNotAvailable),
            _ if generation_id < 0 && (is_nobodys || self.state == GroupState::Empty) => return Ok(()),
            _ => {}
        }
        self.check_member(member_id, instance_id)?;
        if generation_id == self.generation_id { Ok(()) } else { Err(GroupError::IllegalGeneration) }
    }

    /// Validates an offset commit from a member or a standalone consumer. A member's commit renews its session.
    ///
    /// # Errors
    /// Returns the reason why the commit is not allowed.
    pub fn check_commit(
        &mut self,
        member_id: &str,
        instance_id: Option<&str>,
        generation_id: i32,
        step: &Step<'_>,
    ) -> Result<(), GroupError> {
        match self.state {
            GroupState::Dead => return Err(GroupError::CoordinatorNotAvailable),
            // The commit comes from an admin client or a consumer with manual assignment.
            GroupState::Empty if generation_id < 0 => return Ok(()),
            _ => {}
        }
        if generation_id < 0 && member_id.is_empty() && instance_id.is_none() {
            return Err(GroupError::UnknownMemberId);
        }
        self.check_member(member_id, instance_id)?;
        if generation_id != self.generation_id {
            return Err(GroupError::IllegalGeneration);
        }
        if self.state == GroupState::CompletingRebalance {
            return Err(GroupError::RebalanceInProgress);
        }
        self.touch(member_id, step);
        Ok(())
    }
}

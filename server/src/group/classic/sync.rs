//! Once a generation is known: the leader brings assignments, the others wait for theirs; then heartbeats and commits show that
//! members live. Not here: how a generation comes about (`join`).

use std::collections::HashMap;

use bytes::Bytes;

use super::{
    effects::{Step, Token},
    group::Group,
    stored::StoringWhat,
};
use crate::group::{
    error::GroupError,
    message::{GroupState, Heartbeat, SyncGroup, Synced},
};

impl Group {
    /// A member asks for its assignment; the leader brings them all.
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
        let differs = |said: &Option<String>, ours: &Option<String>| said.is_some() && ours.is_some() && said != ours;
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
            // its client asked again; nobody listens to the first answer, most likely
            step.sync(before, Err(GroupError::RebalanceInProgress));
        }
        self.mark_synced(&member_id);
        if self.is_leader(&member_id) {
            // copied: what is kept for long must not keep a whole request with it; nor is kept what is for nobody
            let for_members = assignments.into_iter().filter(|(id, _)| self.members.contains_key(id));
            let assignments: HashMap<String, Bytes> =
                for_members.map(|(id, assignment)| (id, Bytes::copy_from_slice(&assignment))).collect();
            let (generation, missing) = (self.generation_id, self.without(&assignments));
            if missing > 0 {
                tracing::warn!(group = self.id, generation, missing, "the leader assigned nothing to some members");
            }
            let what = StoringWhat::Assignment { generation_id: generation, assignments: assignments.clone() };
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

    pub(super) fn synced(&self, member_id: &str) -> Synced {
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol_name.clone(),
            assignment: self.members.get(member_id).map(|member| member.assignment.clone()).unwrap_or_default(),
        }
    }

    /// A member lives.
    ///
    /// # Errors
    /// It has to join again; with [`GroupError::RebalanceInProgress`] its session goes on all the same.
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

    /// Whether offsets may be committed in a transaction. Before version 3 a request says nothing of a member; nor does it keep
    /// one's session, or wait for a rebalance.
    ///
    /// # Errors
    /// They may not.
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

    /// Whether a member, or a consumer that is none, may commit offsets. A member's commit is a sign of life.
    ///
    /// # Errors
    /// It may not.
    pub fn check_commit(
        &mut self,
        member_id: &str,
        instance_id: Option<&str>,
        generation_id: i32,
        step: &Step<'_>,
    ) -> Result<(), GroupError> {
        match self.state {
            GroupState::Dead => return Err(GroupError::CoordinatorNotAvailable),
            // an admin client, or a consumer that chooses its partitions itself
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

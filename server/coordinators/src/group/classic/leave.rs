//! Handles LeaveGroup from members and admin clients. `deadlines` removes members that time out.

use super::{effects::Step, group::Group};
use crate::group::{
    error::GroupError,
    message::{GroupState, LeavingMember, LeftMember},
};

impl Group {
    /// Removes members by member id or instance id.
    ///
    /// # Errors
    /// Fails if the group is being deleted.
    pub fn leave(&mut self, members: Vec<LeavingMember>, step: &mut Step<'_>) -> Result<Vec<LeftMember>, GroupError> {
        if self.state == GroupState::Dead {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        let mut left = Vec::with_capacity(members.len());
        for member in members {
            let LeavingMember { member_id, group_instance_id, reason } = member;
            let found = self.leaving(&member_id, group_instance_id.as_deref());
            if let Ok(found) = &found {
                let reason = reason.as_deref().unwrap_or("not provided");
                tracing::info!(group = self.id, member = found, reason, "a member left the group");
                self.evict(found, step);
            }
            left.push(LeftMember { member_id, group_instance_id, error: found.err() });
        }
        if left.iter().any(|left| left.error.is_none()) {
            match self.state {
                GroupState::Stable | GroupState::CompletingRebalance => self.rebalance("members have left", step),
                _ => self.complete_if_joined(step),
            }
        }
        Ok(left)
    }

    /// Resolves the id of a leaving member.
    fn leaving(&self, member_id: &str, instance_id: Option<&str>) -> Result<String, GroupError> {
        if member_id.is_empty() {
            let known = instance_id.and_then(|instance_id| self.statics.get(instance_id));
            return known.cloned().ok_or(GroupError::UnknownMemberId);
        }
        if !self.pending_joins.contains_key(member_id) {
            self.check_member(member_id, instance_id)?;
        }
        Ok(member_id.to_owned())
    }
}

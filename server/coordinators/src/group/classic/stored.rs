//! Writes a classic group's record, and handles the commit or failure of the write.

use std::collections::HashMap;

use bytes::Bytes;

use super::{
    effects::{Step, Store, StoreId},
    group::Group,
    member::Member,
};
use crate::group::{error::GroupError, message::GroupState, record::GroupMetadataValue};

/// A pending write.
#[derive(Debug)]
#[doc(hidden)]
pub struct PendingStore {
    id: StoreId,
    what: StorePurpose,
    /// The deadline after which the write counts as failed.
    at_ms: u64,
}

/// The purpose of a pending write.
#[derive(Debug)]
pub(super) enum StorePurpose {
    /// The leader's assignment for a generation.
    Assignment { generation_id: i32, assignments: HashMap<String, Bytes> },
    /// The new id of a static member of a stable group.
    StaticMember(StaticMember),
    /// The group has become empty. No request waits for this write.
    Empty,
}

/// A static member that is back under another id.
#[derive(Debug)]
pub(super) struct StaticMember {
    pub new_id: String,
    /// The member before it rejoined.
    pub former: Box<Member>,
    pub leader_before: String,
    pub supports_skipping: bool,
}

impl Group {
    /// Requests a write of the group with these assignments.
    pub(super) fn store(&mut self, assignments: &HashMap<String, Bytes>, what: StorePurpose, step: &mut Step<'_>) {
        let (id, value) = (self.next_store_id(), self.value(assignments));
        step.out.stores.push(Store { id, value });
        if !matches!(what, StorePurpose::Empty) {
            let at_ms = step.now.mono_ms.saturating_add(step.config.commit_timeout_ms);
            self.storing.push(PendingStore { id, what, at_ms });
            self.wake_by(at_ms);
        }
    }

    /// Handles the result of a write. A result that arrives after the deadline is ignored.
    pub fn stored(&mut self, id: StoreId, result: Result<(), GroupError>, step: &mut Step<'_>) {
        let Some(at) = self.storing.iter().position(|storing| storing.id == id) else { return };
        match self.storing.remove(at).what {
            StorePurpose::Assignment { generation_id, assignments } => {
                // Another rebalance may have begun meanwhile.
                if self.state == GroupState::CompletingRebalance && self.generation_id == generation_id {
                    match result {
                        Ok(()) => self.become_stable(&assignments, step),
                        Err(error) => self.assignment_failed(error, step),
                    }
                }
            }
            StorePurpose::StaticMember(place) => self.place_stored(place, result, step),
            StorePurpose::Empty => {}
        }
    }

    /// Fails the requests whose writes timed out, even though the writes may still be committed.
    pub(super) fn expire_stores(&mut self, step: &mut Step<'_>) {
        let late = self.storing.iter().filter(|storing| storing.at_ms <= step.now.mono_ms);
        let late: Vec<StoreId> = late.map(|storing| storing.id).collect();
        late.into_iter().for_each(|id| self.stored(id, Err(GroupError::CoordinatorNotAvailable), step));
    }

    pub(super) fn next_store_deadline(&self) -> Option<u64> {
        self.storing.iter().map(|storing| storing.at_ms).min()
    }

    fn become_stable(&mut self, assignments: &HashMap<String, Bytes>, step: &mut Step<'_>) {
        self.transition(GroupState::Stable, step.now);
        let ids: Vec<String> = self.members.keys().cloned().collect();
        for member_id in ids {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            member.assignment = assignments.get(&member_id).cloned().unwrap_or_default();
            if let Some(token) = member.syncing.take() {
                let synced = self.synced(&member_id);
                step.sync(token, Ok(synced));
                self.touch(&member_id, step);
            }
        }
    }

    fn assignment_failed(&mut self, error: GroupError, step: &mut Step<'_>) {
        tracing::warn!(group = self.id, generation = self.generation_id, %error, "the assignment could not be stored");
        self.withdraw(error, step);
        self.rebalance_or_complete("the assignment could not be stored", step);
    }

    fn place_stored(&mut self, place: StaticMember, result: Result<(), GroupError>, step: &mut Step<'_>) {
        let StaticMember { new_id, former, leader_before, supports_skipping } = place;
        // The member may have left, or a rebalance may have answered its request.
        let Some(token) = self.members.get(&new_id).and_then(|member| member.joining) else { return };
        if let Err(error) = result {
            tracing::warn!(group = self.id, member = new_id, %error, "a static member could not be stored under its new id");
            self.restore(&new_id, &former, step);
            return step.refuse_join(token, error, "");
        }
        if let Some(member) = self.members.get_mut(&new_id) {
            member.joining = None;
            member.is_new = false;
            self.joining -= 1;
        }
        let leads = self.is_leader(&new_id);
        let mut joined = self.joined(&new_id, Vec::new());
        if supports_skipping {
            joined.skip_assignment = leads;
            joined.members = if leads { self.joined_members() } else { Vec::new() };
        } else {
            // Otherwise the member would consider itself the leader and compute an assignment.
            joined.leader = leader_before;
        }
        step.join(token, Ok(joined));
    }

    /// Restores a static member's previous id. The caller answers its request.
    fn restore(&mut self, new_id: &str, former: &Member, step: &mut Step<'_>) {
        if let Some(member) = self.members.get_mut(new_id) {
            self.joining -= usize::from(member.joining.take().is_some());
            self.supported.remove(&member.protocols);
            member.protocols.clone_from(&former.protocols);
            self.supported.add(&member.protocols);
            member.rebalance_timeout_ms = former.rebalance_timeout_ms;
            member.session_timeout_ms = former.session_timeout_ms;
        }
        self.rename(new_id, &former.id, step);
        self.touch(&former.id, step);
    }

    /// Builds the group's record.
    pub(super) fn value(&self, assignments: &HashMap<String, Bytes>) -> GroupMetadataValue {
        let protocol = self.protocol_name.as_deref().unwrap_or_default();
        let assigned = |member: &Member| assignments.get(&member.id).cloned().unwrap_or_default();
        let members = self.members.values().map(|member| member.value(protocol, assigned(member))).collect();
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation_id,
            protocol: self.protocol_name.clone(),
            leader: self.leader.clone(),
            state_since_ms: self.state_since_ms.unwrap_or(-1),
            members,
        }
    }

    pub(super) fn assignments(&self) -> HashMap<String, Bytes> {
        self.members.values().map(|member| (member.id.clone(), member.assignment.clone())).collect()
    }
}

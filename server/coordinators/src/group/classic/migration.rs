//! The classic group's side of a conversion to or from the consumer protocol.

use bytes::Bytes;

use super::{
    effects::{CurrentTime, Step},
    group::Group,
    member::Member,
};
use crate::group::{
    error::GroupError,
    message::GroupState,
    record::{GroupMetadataValue, MemberValue},
};

/// A member's record with all its protocols.
type WholeMember = (MemberValue, Vec<(String, Bytes)>);

impl Group {
    /// The group id.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The current generation.
    pub fn generation_id(&self) -> i32 {
        self.generation_id
    }

    /// Returns the members if the group has this protocol type.
    pub fn as_members(&self, protocol_type: &str) -> Option<Vec<WholeMember>> {
        if self.protocol_type.as_deref() != Some(protocol_type) {
            return None;
        }
        // During the first rebalance, no protocol is selected yet.
        let protocol = self.protocol_name.clone().or_else(|| self.supported.choose(self.members.values()))?;
        let whole = |member: &Member| (member.value(&protocol, member.assignment.clone()), member.protocols.clone());
        Some(self.members.values().map(whole).collect())
    }

    /// A stable group of these members.
    pub fn of_members(
        id: &str,
        protocol_type: &str,
        generation_id: i32,
        members: Vec<WholeMember>,
        now: CurrentTime,
    ) -> Self {
        let mut group = Self::new(id, now);
        group.generation_id = generation_id;
        for (value, protocols) in members {
            group.add(Member { protocols, ..Member::loaded(value, "") }, protocol_type, None);
        }
        group.protocol_name = group.supported.choose(group.members.values());
        group.transition(GroupState::Stable, now);
        group.note_subscriptions();
        group
    }

    /// The group's record.
    pub fn written(&self) -> GroupMetadataValue {
        self.value(&self.assignments())
    }

    /// Activates a converted group: renews all sessions, and starts a rebalance if requested.
    pub fn begin_as_classic(&mut self, has_to_rebalance: bool, step: &mut Step<'_>) {
        self.begin(step);
        if has_to_rebalance && self.state == GroupState::Stable {
            self.rebalance("the group was downgraded from the consumer protocol", step);
        }
    }

    /// Fails all waiting requests after a conversion, so that the members rejoin the new group.
    pub fn dissolve(&mut self, step: &mut Step<'_>) {
        self.withdraw(GroupError::RebalanceInProgress, step);
        for member in self.members.values_mut() {
            if let Some(token) = member.joining.take() {
                step.refuse_join(token, GroupError::RebalanceInProgress, &member.id);
            }
        }
        self.joining = 0;
    }
}

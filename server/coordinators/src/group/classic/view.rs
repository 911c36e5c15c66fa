//! Loads a classic group from its record, and answers queries about it.

use super::{
    effects::{CurrentTime, Step},
    group::Group,
    member::Member,
};
use crate::group::{
    config::GroupConfig,
    error::GroupError,
    message::{GroupDescription, GroupState, ListedGroup},
    record::{GroupMetadataValue, RecordError},
};

/// The type of these groups, as Kafka names it.
const CLASSIC: &str = "classic";

impl Group {
    /// Restores a group from its last record, as either stable or empty.
    ///
    /// # Errors
    /// Fails if the record is inconsistent.
    pub fn loaded(id: &str, value: GroupMetadataValue, now: CurrentTime) -> Result<Self, RecordError> {
        let mut group = Self::new(id, now);
        let GroupMetadataValue { protocol_type, generation, protocol, leader, state_since_ms, members } = value;
        group.generation_id = generation;
        group.state_since_ms = Some(state_since_ms).filter(|ms| *ms != -1);
        if !members.is_empty() {
            let protocol = protocol.as_deref().ok_or(RecordError::Impossible("a group has members and no protocol"))?;
            group.state = GroupState::Stable;
            for value in members {
                let is_known = |instance_id: &String| group.statics.contains_key(instance_id);
                if group.members.contains_key(&value.member_id)
                    || value.group_instance_id.as_ref().is_some_and(is_known)
                {
                    return Err(RecordError::Impossible("a group has a duplicate member id"));
                }
                group.add(Member::loaded(value, protocol), &protocol_type, None);
            }
        }
        group.protocol_type = Some(protocol_type).filter(|name| !name.is_empty());
        group.protocol_name = protocol;
        if let Some(leader) = leader.filter(|leader| group.members.contains_key(leader)) {
            group.leader = Some(leader);
        }
        group.note_subscriptions();
        Ok(group)
    }

    /// Activates a loaded group and renews all sessions.
    pub fn begin(&mut self, step: &mut Step<'_>) {
        let ids: Vec<String> = self.members.keys().cloned().collect();
        ids.iter().for_each(|member_id| self.touch(member_id, step));
        if i32::try_from(self.members.len()).unwrap_or(i32::MAX) > step.config.group_size_max {
            self.rebalance("the group exceeds group.max.size", step);
        }
    }

    /// Whether the group has neither members nor pending member ids.
    pub fn is_unused(&self) -> bool {
        self.state == GroupState::Empty && self.pending_joins.is_empty()
    }

    /// Checks that the group can be deleted.
    ///
    /// # Errors
    /// Fails if it has members or is already deleted.
    pub fn check_delete(&self) -> Result<(), GroupError> {
        match self.state {
            GroupState::Empty => Ok(()),
            GroupState::Dead => Err(GroupError::GroupIdNotFound),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }

    /// Checks that offsets of the group can be deleted.
    ///
    /// # Errors
    /// Fails if its members' subscriptions are unknown or it is already deleted.
    pub fn check_delete_offsets(&self) -> Result<(), GroupError> {
        match self.state {
            GroupState::Empty => Ok(()),
            GroupState::Dead => Err(GroupError::GroupIdNotFound),
            _ if self.is_consumers() => Ok(()),
            _ => Err(GroupError::NonEmptyGroup),
        }
    }

    /// Marks the group as dead while its deletion is uncommitted. `false` reverts that.
    pub fn set_dead(&mut self, dead: bool) {
        self.state = if dead { GroupState::Dead } else { GroupState::Empty };
    }

    /// Whether a member subscribes to the topic. Consumers with unknown subscriptions count as subscribed to every
    /// topic.
    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribed.as_ref().map_or_else(|| self.is_consumers(), |topics| topics.contains(topic))
    }

    /// The start of the retention period for an offset committed at `commit_ms`, or `None` if the group's offsets do
    /// not expire now.
    pub fn offsets_unused_since(&self, commit_ms: i64) -> Option<i64> {
        match (&self.protocol_type, self.state) {
            (None, _) => Some(commit_ms),
            (Some(_), GroupState::Empty) => Some(self.state_since_ms.unwrap_or(commit_ms)),
            (Some(_), GroupState::Stable) if self.is_consumers() && self.subscribed.is_some() => Some(commit_ms),
            _ => None,
        }
    }

    /// The description that DescribeGroups returns.
    pub fn described(&self) -> GroupDescription {
        let protocol = self.protocol_name.as_deref().filter(|_| self.state == GroupState::Stable);
        GroupDescription {
            group_id: self.id.clone(),
            state: self.state,
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol_name: protocol.unwrap_or_default().to_owned(),
            members: self.members.values().map(|member| member.described(protocol)).collect(),
        }
    }

    /// The description that ListGroups returns.
    pub fn listed(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            state: self.state.name(),
            group_type: CLASSIC,
        }
    }

    /// Whether a client's timeouts are within the limits.
    ///
    /// # Errors
    /// [`GroupError::InvalidSessionTimeout`].
    pub fn check_session_timeout(session_timeout_ms: i32, config: &GroupConfig) -> Result<(), GroupError> {
        let limits = config.session_timeout_min_ms..=config.session_timeout_max_ms;
        if limits.contains(&session_timeout_ms) { Ok(()) } else { Err(GroupError::InvalidSessionTimeout) }
    }
}

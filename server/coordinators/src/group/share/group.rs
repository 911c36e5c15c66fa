//! A share group, and the states of its partitions. `members` has the membership.

use std::collections::{BTreeMap, HashMap};

use tidemark_wire::queue::{CHECK, CREATE, LOAD, QueueState, STORE, UpdateQueueStateRequest};
use uuid::Uuid;

use super::{
    accepted::{Accepted, AcceptedKey},
    members::ShareMember,
    record::ShareKey,
};
use crate::group::{GroupError, ListedGroup, consumer::Topics};

/// A topic id and a partition.
#[doc(hidden)]
pub type PartitionId = (Uuid, i32);

/// What a coordinator can tell about a partition's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub struct StoredStart {
    pub id: PartitionId,
    pub start_offset: i64,
    /// The epoch of the leader that has loaded the state, or -1.
    pub leader_epoch: i32,
}

/// A topic as it was when the group first used its name. Partitions that appear later are read from their start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FirstSight {
    pub name: String,
    /// The id, which is nil if the topic did not exist.
    pub id: Uuid,
    pub partitions: i32,
}

/// A share group.
#[derive(Debug, Default)]
pub(in crate::group) struct Group {
    pub(super) id: String,
    /// The group epoch, which is 0 while the group has no record.
    pub(super) epoch: i32,
    /// The topics, sorted by name.
    pub(super) topics: Vec<FirstSight>,
    /// The members, sorted by id.
    pub(super) members: Vec<ShareMember>,
    pub(super) states: HashMap<PartitionId, QueueState>,
    pub(super) accepted: BTreeMap<AcceptedKey, Accepted>,
    /// The version of [`Topics`] for which the members' targets were computed.
    pub(super) assigned_for: Option<u64>,
    /// The records of the group and of its members that have changed and are not appended yet.
    pub(super) unwritten: Vec<ShareKey>,
    /// No session ends before this time.
    pub(super) due_ms: Option<u64>,
    pub(super) is_dead: bool,
}

impl Group {
    pub fn new(id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::default() }
    }

    pub(super) fn changed(&mut self, key: ShareKey) {
        if !self.unwritten.contains(&key) {
            self.unwritten.push(key);
        }
    }

    /// Returns what a topic was like when the group first used it, which may be now.
    pub(super) fn first_sight(&mut self, name: &str, topics: &Topics) -> &FirstSight {
        let place = self.topics.binary_search_by(|seen| seen.name.as_str().cmp(name)).unwrap_or_else(|place| {
            let (id, partitions) = topics.get(name).map_or((Uuid::nil(), 0), |known| (known.id, known.partitions));
            self.topics.insert(place, FirstSight { name: name.to_owned(), id, partitions });
            self.changed(ShareKey::Group);
            place
        });
        &self.topics[place]
    }

    /// Decides a leader's request, and returns the state to write, if any.
    pub(super) fn updated(
        &mut self,
        request: &UpdateQueueStateRequest,
        topics: &Topics,
    ) -> Result<Option<QueueState>, GroupError> {
        let sent = &request.state;
        let taken =
            |state: QueueState| QueueState { owner: sent.owner, sequence: 0, leader_epoch: sent.leader_epoch, ..state };
        match (request.action, self.states.get(&(request.topic_id, request.partition))) {
            (LOAD | CREATE, Some(stored)) => {
                Ok(Some(taken(self.for_leader((request.topic_id, request.partition), stored)?)))
            }
            (LOAD, None) => Err(GroupError::GroupIdNotFound),
            (CREATE, None) => {
                // The leader may know a topic or a partition before this broker does.
                let is_known = |name: &&str| topics.get(name).is_some_and(|topic| request.partition < topic.partitions);
                let name =
                    topics.name_of(request.topic_id).filter(is_known).ok_or(GroupError::CoordinatorNotAvailable)?;
                let seen = self.first_sight(name, topics);
                let is_newer = seen.id != request.topic_id || request.partition >= seen.partitions;
                let start_offset = if is_newer { request.log_start_offset } else { sent.start_offset };
                Ok(Some(taken(QueueState { start_offset, is_reset: true, ..QueueState::default() })))
            }
            (CHECK, Some(stored)) if stored.owner == sent.owner => Ok(None),
            (STORE, Some(stored)) if stored.owner == sent.owner && stored.sequence <= sent.sequence => {
                // The copy lets the request's buffer go.
                Ok(Some(QueueState { records: sent.records.to_vec().into(), ..sent.clone() }))
            }
            _ => Err(GroupError::FencedStateEpoch),
        }
    }

    /// Returns the state after a reset. The leader keeps the counts and the unwritten dead letters of the old one.
    pub(super) fn reset(&self, id: PartitionId, start_offset: i64) -> QueueState {
        let records = self.states.get(&id).map(|state| state.records.clone()).unwrap_or_default();
        QueueState { owner: 0, sequence: 0, leader_epoch: -1, start_offset, is_reset: true, records }
    }

    /// Returns the start offsets, sorted by partition.
    pub(super) fn starts(&self) -> Vec<StoredStart> {
        let start = |(id, state): (&PartitionId, &QueueState)| StoredStart {
            id: *id,
            start_offset: state.start_offset,
            leader_epoch: state.leader_epoch,
        };
        let mut starts: Vec<_> = self.states.iter().map(start).collect();
        starts.sort();
        starts
    }

    pub(super) fn state(&self) -> &'static str {
        match () {
            () if self.is_dead => "Dead",
            () if self.members.is_empty() => "Empty",
            () => "Stable",
        }
    }

    pub fn wakes_ms(&self) -> u64 {
        self.due_ms.unwrap_or(u64::MAX)
    }

    /// A share group never expires once it has a record.
    pub fn is_unused(&self) -> bool {
        self.epoch == 0 && self.members.is_empty() && self.states.is_empty() && self.accepted.is_empty()
    }

    pub fn check_delete(&self) -> Result<(), GroupError> {
        match () {
            () if self.is_dead => Err(GroupError::GroupIdNotFound),
            () if self.members.is_empty() => Ok(()),
            () => Err(GroupError::NonEmptyGroup),
        }
    }

    /// OffsetDelete is for consumer groups.
    pub fn check_delete_offsets(&self) -> Result<(), GroupError> {
        Err(GroupError::GroupIdNotFound)
    }

    pub fn set_dead(&mut self, dead: bool) {
        // Only a group without members is deleted, so no session is left to end.
        (self.is_dead, self.due_ms) = (dead, None);
    }

    pub fn is_subscribed(&self, topic: &str) -> bool {
        self.members.iter().any(|member| member.subscribes_to(topic))
    }

    pub fn listed(&self) -> ListedGroup {
        ListedGroup {
            group_id: self.id.clone(),
            protocol_type: "share".to_owned(),
            state: self.state(),
            group_type: "share",
        }
    }
}

//! The operations that groups of all types have in common.

use super::{
    classic, consumer,
    error::GroupError,
    message::ListedGroup,
    record::{RecordError, RecordKey},
    share, streams,
};
use crate::coordinator::RecordBytes;

/// A group of any type.
#[derive(Debug)]
pub(super) enum GroupKind {
    /// The members assign the partitions.
    Classic(classic::Group),
    /// The coordinator assigns the partitions.
    Consumer(consumer::Group),
    /// The members share the partitions.
    Share(share::Group),
    /// The coordinator assigns the tasks of Kafka Streams.
    Streams(Box<streams::Group>),
}

macro_rules! any_type {
    ($self:expr, $group:ident => $response:expr) => {
        match $self {
            GroupKind::Classic($group) => $response,
            GroupKind::Consumer($group) => $response,
            GroupKind::Share($group) => $response,
            GroupKind::Streams($group) => $response,
        }
    };
}

impl GroupKind {
    /// The earliest possible deadline, or [`u64::MAX`] if there is none.
    pub fn wakes_ms(&self) -> u64 {
        any_type!(self, group => group.wakes_ms())
    }

    /// Whether the group has neither members nor pending member ids.
    pub fn is_unused(&self) -> bool {
        any_type!(self, group => group.is_unused())
    }

    /// Checks that the group can be deleted.
    pub fn check_delete(&self) -> Result<(), GroupError> {
        any_type!(self, group => group.check_delete())
    }

    /// Checks that offsets of the group can be deleted.
    pub fn check_delete_offsets(&self) -> Result<(), GroupError> {
        any_type!(self, group => group.check_delete_offsets())
    }

    /// Marks the group as dead while its deletion is uncommitted. `false` reverts that.
    pub fn set_dead(&mut self, dead: bool) {
        any_type!(self, group => group.set_dead(dead));
    }

    /// Whether its members read a topic.
    pub fn is_subscribed(&self, topic: &str) -> bool {
        any_type!(self, group => group.is_subscribed(topic))
    }

    /// The start of the retention period for an offset committed at `commit_ms`, or `None` if the group's offsets do
    /// not expire now.
    pub fn offsets_unused_since(&self, commit_ms: i64) -> Option<i64> {
        match self {
            Self::Classic(group) => group.offsets_unused_since(commit_ms),
            Self::Consumer(_) | Self::Share(_) | Self::Streams(_) => Some(commit_ms),
        }
    }

    /// The description that ListGroups returns.
    pub fn listed(&self) -> ListedGroup {
        any_type!(self, group => group.listed())
    }

    /// The tombstones for all records of the group.
    pub fn tombstones(&self, id: &str) -> Result<Vec<RecordBytes>, RecordError> {
        match self {
            Self::Classic(_) => Ok(vec![(RecordKey::of_group(id)?, None)]),
            Self::Consumer(group) => group.tombstones().iter().map(|record| record.encode(id)).collect(),
            Self::Share(group) => group.tombstones(),
            Self::Streams(group) => group.tombstones(),
        }
    }
}

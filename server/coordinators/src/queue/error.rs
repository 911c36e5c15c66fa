//! The errors of share partitions and share sessions. `api` maps them to Kafka's codes.

use crate::partition::FetchError;

/// An error for a whole request or for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QueueError {
    #[error("this broker does not lead the partition")]
    NotLeader,
    #[error("the queue was reset, or another leader has taken it over")]
    Fenced,
    #[error("the group is not a share group, or has not read this partition")]
    NotFound,
    #[error("the group's coordinator has not stored the queue's state in time")]
    CoordinatorNotAvailable,
    #[error("the partition's log cannot be read")]
    Storage,
    #[error("the queue's stored state is damaged; delete the group's offsets in this topic, and set them again")]
    Damaged,
    #[error("the member does not hold the record's lock; it has expired, or the record is finished")]
    NotLocked,
    #[error("the group's setting share.renew.acknowledge.enable is false")]
    RenewalDisabled,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("the member has no share session on this broker")]
    SessionNotFound,
    #[error("the share session has another epoch")]
    SessionEpoch,
    #[error("this broker has as many share sessions as group.share.max.share.sessions allows")]
    SessionLimit,
    #[error("this broker serves 100,000 partitions of share groups, which is its limit; delete unused groups")]
    TooMany,
}

impl From<FetchError> for QueueError {
    fn from(error: FetchError) -> Self {
        if matches!(error, FetchError::Storage(_)) { Self::Storage } else { Self::NotLeader }
    }
}

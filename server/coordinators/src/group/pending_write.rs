//! Describes the pending writes of a group shard.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::{
    classic::StoreId,
    error::GroupError,
    record::{OffsetCommitValue, RecordError, RecordKey},
    share::AcceptedKey,
};
use crate::coordinator::RecordBytes;

/// The content of a pending write.
#[derive(Debug)]
pub(super) enum GroupWrite {
    /// The record of a classic group.
    Group { group_id: Arc<str>, id: StoreId },
    /// Changes to a consumer, share or streams group. They are already applied, and only the response waits for the
    /// commit.
    Consumers { done: WriteSender },
    /// Offsets of a group, in the transaction of a producer or in none.
    Offsets {
        group_id: Arc<str>,
        producer_id: Option<i64>,
        offsets: Vec<(String, i32, OffsetCommitValue)>,
        done: ResultSender,
    },
    /// Offsets of a share group that a producer's transaction accepts.
    Accepted { group_id: Arc<str>, key: AcceptedKey, producer_id: i64, done: ResultSender },
    /// The end of a producer's transaction.
    Marker { producer_id: i64, committed: bool, done: ResultSender },
    /// Tombstones of offsets of a group, and of the group itself.
    Tombstones { group_id: Arc<str>, offsets: Vec<(String, i32)>, with_group: bool, done: Option<WriteSender> },
}

/// Notifies the request that waits for a write. If it is dropped, the outcome of the write is unknown.
pub(super) type WriteSender = oneshot::Sender<()>;

/// Like `WriteSender`, for a write with a producer id, which the log may still reject.
pub(super) type ResultSender = oneshot::Sender<Result<(), GroupError>>;

/// Encodes the record for an offset.
///
/// # Errors
/// Fails if a string is too long.
pub(super) fn offset_record(
    group: &str,
    topic: &str,
    partition: i32,
    value: Option<&OffsetCommitValue>,
) -> Result<RecordBytes, RecordError> {
    Ok((RecordKey::of_offset(group, topic, partition)?, value.map(OffsetCommitValue::encode).transpose()?))
}

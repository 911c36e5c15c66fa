//! The preconditions of an append. They are checked once the batch's position in the log is final.

use tidemark_record::BatchHeader;

use super::{error::ReplicaError, replica::BatchPosition};
use crate::log::{AppendError, AppendedFrame, Log, ProducerConditions, SequenceCheck};

/// The condition under which a batch is appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendCondition {
    /// If the batch has a producer id, it must follow that producer's last batch.
    Follows(ProducerConditions),
    /// Like `Follows`, and the leader epoch must not have changed, because a coordinator or the controller based the
    /// batch on the contents of the log.
    Decided(ProducerConditions),
    /// Compare-and-append: the log must end at this offset, and the batch keeps its own base offset.
    EndsAt(i64),
}

impl Default for AppendCondition {
    fn default() -> Self {
        Self::Follows(ProducerConditions::default())
    }
}

impl AppendCondition {
    /// Checks the condition at the end of a log. Returns the position of the original if the batch is a duplicate.
    pub(super) fn check(
        &self,
        log: &Log,
        batch: &[u8],
        header: &BatchHeader,
    ) -> Result<Option<BatchPosition>, ReplicaError> {
        let (end, log_start_offset) = (log.log_end_offset(), log.log_start_offset());
        match *self {
            Self::EndsAt(expected) if end == expected && header.base_offset >= expected => Ok(None),
            Self::EndsAt(expected) => Err(ReplicaError::WrongEnd { end, expected }),
            Self::Follows(terms) | Self::Decided(terms) => Ok(match log.check_producer(batch, header, &terms)? {
                SequenceCheck::Fresh => None,
                SequenceCheck::Duplicate { base_offset, last_offset, timestamp } => {
                    Some(BatchPosition { base_offset, last_offset, log_start_offset, duplicate_of: Some(timestamp) })
                }
            }),
        }
    }

    /// Appends a batch that has passed the check.
    pub(super) fn append(
        &self,
        log: &mut Log,
        batch: &[u8],
        header: &BatchHeader,
        epoch: i32,
        now_ms: i64,
    ) -> Result<AppendedFrame, AppendError> {
        match *self {
            Self::EndsAt(end) => log.append_at(batch, header, epoch, end, now_ms),
            Self::Follows(_) | Self::Decided(_) => log.append(batch, header, epoch, now_ms),
        }
    }
}

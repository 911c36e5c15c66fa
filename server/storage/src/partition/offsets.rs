//! ListOffsets and OffsetForLeaderEpoch for one partition. `log` searches the segments.

use super::{fetch::check_epoch, partition::Partition};
use crate::{
    log::{Log, ReadError, TimestampOffset},
    raft::{ReplicaError, Role},
};

/// The position that a ListOffsets request asks for (see KIP-734, KIP-405 and KIP-1005 for the special timestamps).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// -2: the log start.
    Earliest,
    /// -1: the high watermark, or the last stable offset for read_committed.
    Latest,
    /// -3: the record with the largest timestamp.
    MaxTimestamp,
    /// -4: the first offset on this broker's own disk.
    EarliestLocal,
    /// -5: the last offset in the store.
    LastTiered,
    /// -6: the first offset that waits for its upload.
    EarliestPendingUpload,
    /// The first record at or after this many milliseconds since 1970.
    Timestamp(i64),
}

impl OffsetSpec {
    /// Converts the timestamp field of a request. Returns `None` below -6.
    pub fn from_timestamp(timestamp: i64) -> Option<Self> {
        Some(match timestamp {
            -1 => Self::Latest,
            -2 => Self::Earliest,
            -3 => Self::MaxTimestamp,
            -4 => Self::EarliestLocal,
            -5 => Self::LastTiered,
            -6 => Self::EarliestPendingUpload,
            0.. => Self::Timestamp(timestamp),
            _ => return None,
        })
    }
}

/// The result of a lookup. Fields without a value are -1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FoundOffset {
    /// The offset.
    pub offset: i64,
    /// The record's timestamp, for lookups by time.
    pub timestamp: i64,
    /// The leader epoch in which the record was written.
    pub leader_epoch: i32,
}

impl FoundOffset {
    /// The result if no record matches.
    pub const NONE: Self = Self { offset: -1, timestamp: -1, leader_epoch: -1 };
}

/// Why a lookup was refused.
#[derive(Debug, thiserror::Error)]
pub enum OffsetError {
    /// FENCED_LEADER_EPOCH (74).
    #[error("leader epoch is older than {leader_epoch}")]
    FencedLeaderEpoch {
        /// This broker's leader epoch.
        leader_epoch: i32,
    },
    /// UNKNOWN_LEADER_EPOCH (75).
    #[error("leader epoch is newer than {leader_epoch}")]
    UnknownLeaderEpoch {
        /// This broker's leader epoch.
        leader_epoch: i32,
    },
    /// The high watermark of a new leader has not reached the beginning of its epoch: OFFSET_NOT_AVAILABLE (78).
    #[error("the new leader's high watermark is not up to date yet")]
    OffsetNotAvailable,
    /// The partition was deleted, or another broker leads it: NOT_LEADER_OR_FOLLOWER (6).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// KAFKA_STORAGE_ERROR (56).
    #[error("the storage failed: {0}")]
    Storage(String),
}

impl Partition {
    /// ListOffsets. `current_leader_epoch` -1: no check.
    ///
    /// # Errors
    /// See [`OffsetError`].
    pub fn offset_for(
        &self,
        spec: OffsetSpec,
        read_committed: bool,
        current_leader_epoch: i32,
    ) -> Result<FoundOffset, OffsetError> {
        self.check_offset_epoch(current_leader_epoch)?;
        let (high_watermark, lags) = self.committed_in_epoch()?;
        let upper = if read_committed { self.last_stable_offset() } else { high_watermark };
        #[cfg(any(test, feature = "test-hooks"))]
        let lags = lags && !crate::os::planted::Bug::StaleEnd.is_planted();
        match spec {
            OffsetSpec::Latest if lags => Err(OffsetError::OffsetNotAvailable),
            OffsetSpec::Latest => Ok(FoundOffset { offset: upper, timestamp: -1, leader_epoch: self.leader_epoch() }),
            OffsetSpec::Earliest => self.bound(|log| Some(log.log_start_offset())),
            OffsetSpec::EarliestLocal => self.bound(|log| Some(log.local_start_offset())),
            OffsetSpec::LastTiered => {
                self.bound(|log| Some(log.manifest().above(log.log_start_offset()).last()?.end - 1))
            }
            OffsetSpec::EarliestPendingUpload => self.bound(|log| self.tier_settings().map(|_| log.upload_offset())),
            OffsetSpec::MaxTimestamp | OffsetSpec::Timestamp(_) if lags => {
                // Records above the high watermark may be committed too, so only a result below it is certain.
                let found = self.by_time(spec, i64::MAX)?;
                let is_visible = (0..upper).contains(&found.offset);
                if is_visible { Ok(found) } else { Err(OffsetError::OffsetNotAvailable) }
            }
            OffsetSpec::MaxTimestamp | OffsetSpec::Timestamp(_) => {
                // As in Kafka, a record after the start of an open transaction is not returned, and no other record
                // replaces it.
                let found = self.by_time(spec, high_watermark)?;
                Ok(if found.offset < upper { found } else { FoundOffset::NONE })
            }
        }
    }

    fn bound(&self, offset: impl FnOnce(&Log) -> Option<i64>) -> Result<FoundOffset, OffsetError> {
        let found = |log: &Log| {
            offset(log).map(|offset| FoundOffset { offset, timestamp: -1, leader_epoch: log.epoch_at(offset) })
        };
        Ok(self.replica.with_log(found)?.unwrap_or(FoundOffset::NONE))
    }

    /// The segments come first, because their records can move below the local start between the two searches.
    fn by_time(&self, spec: OffsetSpec, upper: i64) -> Result<FoundOffset, OffsetError> {
        let local = self.by_local_time(spec, upper)?;
        let cold = match spec {
            OffsetSpec::Timestamp(target) => self.find_cold_time(target)?,
            _ => self.find_cold_max_time(local.timestamp.max(0))?,
        };
        if cold.is_some() { found(Ok(cold)) } else { Ok(local) }
    }

    fn by_local_time(&self, spec: OffsetSpec, upper: i64) -> Result<FoundOffset, OffsetError> {
        let read = self.replica.with_log(|log| match spec {
            OffsetSpec::Timestamp(target) => log.offset_for_timestamp(target, upper),
            _ => log.max_timestamp_offset(upper),
        })?;
        if let Err(error @ ReadError::Damaged { from, .. }) = &read {
            self.report_read_failure(*from, error);
        }
        found(read)
    }

    /// Returns the high watermark, and whether clients may have seen a higher one from the previous leader (KIP-207).
    fn committed_in_epoch(&self) -> Result<(i64, bool), OffsetError> {
        let start = match self.role() {
            Role::Leader { epoch } => self.replica.with_log(|log| log.epoch_start(epoch))?,
            _ => 0,
        };
        // Read the high watermark once, and last. An older value that is reported as current would make offsets go
        // backwards.
        let high_watermark = self.high_watermark();
        Ok((high_watermark, start > high_watermark))
    }

    /// OffsetForLeaderEpoch: the largest epoch at or below `epoch` and its end offset; (-1, -1) if there is none.
    ///
    /// # Errors
    /// See [`OffsetError`].
    pub fn end_offset_for_epoch(&self, epoch: i32, current_leader_epoch: i32) -> Result<(i32, i64), OffsetError> {
        self.check_offset_epoch(current_leader_epoch)?;
        Ok(self.replica.with_log(|log| log.end_offset_for_epoch(epoch))?.unwrap_or((-1, -1)))
    }

    fn check_offset_epoch(&self, claimed: i32) -> Result<(), OffsetError> {
        let role = self.role();
        if !role.leads() {
            return Err(OffsetError::NotLeader);
        }
        let leader_epoch = role.epoch();
        check_epoch(
            claimed,
            leader_epoch,
            || OffsetError::FencedLeaderEpoch { leader_epoch },
            || OffsetError::UnknownLeaderEpoch { leader_epoch },
        )
    }
}

fn found(found: Result<Option<TimestampOffset>, ReadError>) -> Result<FoundOffset, OffsetError> {
    match found {
        Ok(Some(TimestampOffset { offset, timestamp, leader_epoch })) => {
            Ok(FoundOffset { offset, timestamp, leader_epoch })
        }
        Ok(None) => Ok(FoundOffset::NONE),
        Err(error) => Err(OffsetError::Storage(error.to_string())),
    }
}

impl From<ReplicaError> for OffsetError {
    fn from(error: ReplicaError) -> Self {
        match error {
            ReplicaError::Deleted | ReplicaError::NotLeader { .. } => Self::NotLeader,
            other => Self::Storage(other.to_string()),
        }
    }
}

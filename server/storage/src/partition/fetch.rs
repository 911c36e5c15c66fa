//! Reads committed records as file ranges. `waiters` handles long polls, and the Fetch handler applies request-wide
//! limits.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::{partition::Partition, waiters::CommitError};
use crate::{
    log::{FileSlice, Log, ReadError, ReadSlices},
    os::{
        cached::{self, when_cached},
        disk::SharedFile,
    },
    raft::ReplicaError,
    remote::Unavailable,
};

/// The parameters of a fetch for one partition.
#[derive(Debug, Clone, Copy)]
pub struct FetchParams {
    /// The fetch offset. The response starts with the batch that contains it.
    pub offset: i64,
    /// The size limit. The last batch may be truncated there.
    pub max_bytes: usize,
    /// Whether the first batch is returned even if it is larger than `max_bytes`.
    pub min_one: bool,
    /// Stop at the last stable offset instead of the high watermark.
    pub read_committed: bool,
    /// The leader epoch the client knows; -1: no check.
    pub current_leader_epoch: i32,
    /// Whether a follower may serve the fetch (KIP-392), up to its own high watermark.
    pub follower_may_serve: bool,
}

impl FetchParams {
    /// Returns the parameters of a read from the leader that includes open transactions and at least one whole batch.
    #[doc(hidden)]
    pub fn whole_batch(offset: i64, max_bytes: usize) -> Self {
        Self {
            offset,
            max_bytes,
            min_one: true,
            read_committed: false,
            current_leader_epoch: -1,
            follower_may_serve: false,
        }
    }
}

/// A part of the records in a response.
#[derive(Debug, Clone)]
pub enum RecordSlice {
    /// A range of a segment file, to be sent from the page cache. Immutable while it is held.
    File {
        /// The segment.
        file: SharedFile,
        /// First byte.
        position: u64,
        /// The length in bytes.
        len: usize,
    },
    /// Bytes of a volatile log.
    Memory(Bytes),
}

impl RecordSlice {
    /// Returns the length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::File { len, .. } => *len,
            Self::Memory(bytes) => bytes.len(),
        }
    }

    /// Returns whether the slice is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The record batches of a response, in offset order.
#[derive(Debug, Clone, Default)]
pub struct FetchedRecords {
    /// The slices, in the order in which they are sent.
    pub slices: Vec<RecordSlice>,
    /// Bytes of all slices.
    pub bytes: usize,
}

impl FetchedRecords {
    /// Reads all slices into memory, for readers inside the broker. Network responses send the slices directly.
    ///
    /// # Errors
    /// A disk read failed.
    pub fn read_all(&self) -> io::Result<Bytes> {
        if let [RecordSlice::Memory(bytes)] = self.slices.as_slice() {
            return Ok(bytes.clone());
        }
        let mut all = vec![0; self.bytes];
        let mut rest = all.as_mut_slice();
        for slice in &self.slices {
            let (part, after) = rest.split_at_mut_checked(slice.len()).ok_or(io::ErrorKind::InvalidData)?;
            match slice {
                RecordSlice::File { file, position, .. } => cached::read_exact(file, part, *position)?,
                RecordSlice::Memory(bytes) => part.copy_from_slice(bytes),
            }
            rest = after;
        }
        Ok(all.into())
    }
}

/// One partition's part of a fetch response.
#[derive(Debug, Clone)]
pub struct FetchResult {
    /// The high watermark. Pass it to [`super::Partition::watch`] to wait for more records.
    pub high_watermark: i64,
    /// No transaction is open below this offset.
    pub last_stable_offset: i64,
    /// The first offset in the log.
    pub log_start_offset: i64,
    /// For `read_committed`: the aborted transactions in the range as (producer id, first offset), ordered by their
    /// markers.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// The batches, which may be empty.
    pub records: FetchedRecords,
    /// For an offset below the local start: whether the store has delivered it.
    #[doc(hidden)]
    pub cold: Option<Result<(), Unavailable>>,
}

/// Why a fetch was refused.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// Below the log start or above the log end: OFFSET_OUT_OF_RANGE (1).
    #[error("offset is outside {log_start_offset}..={log_end_offset}")]
    OffsetOutOfRange {
        /// The first offset in the log.
        log_start_offset: i64,
        /// The offset after the last record.
        log_end_offset: i64,
        /// The offset after the last committed record.
        high_watermark: i64,
    },
    /// The offset is beyond this follower's log end, but the leader may have it: OFFSET_NOT_AVAILABLE (78).
    #[error("this follower's log ends at offset {log_end_offset}")]
    OffsetNotAvailable {
        /// The follower's log end offset.
        log_end_offset: i64,
    },
    /// The client's epoch is older than ours: FENCED_LEADER_EPOCH (74).
    #[error("leader epoch is older than {leader_epoch}")]
    FencedLeaderEpoch {
        /// This broker's leader epoch.
        leader_epoch: i32,
    },
    /// The client's epoch is newer than ours: UNKNOWN_LEADER_EPOCH (75).
    #[error("leader epoch is newer than {leader_epoch}")]
    UnknownLeaderEpoch {
        /// This broker's leader epoch.
        leader_epoch: i32,
    },
    /// The partition was deleted, or another broker leads it: NOT_LEADER_OR_FOLLOWER (6).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// The local log is damaged, or the disk failed: KAFKA_STORAGE_ERROR (56).
    #[error("the storage failed: {0}")]
    Storage(Arc<str>),
}

/// Compares a client's leader epoch with ours (Kafka's `Partition.checkCurrentLeaderEpoch`). -1 skips the check.
pub(super) fn check_epoch<E>(
    claimed: i32,
    ours: i32,
    fenced: impl FnOnce() -> E,
    unknown: impl FnOnce() -> E,
) -> Result<(), E> {
    #[cfg(any(test, feature = "test-hooks"))]
    if crate::os::planted::Bug::EpochNotChecked.is_planted() {
        return Ok(());
    }
    match claimed {
        -1 => Ok(()),
        claimed if claimed < ours => Err(fenced()),
        claimed if claimed > ours => Err(unknown()),
        _ => Ok(()),
    }
}

fn check_fetch_epoch(claimed: i32, leader_epoch: i32) -> Result<(), FetchError> {
    let fenced = || FetchError::FencedLeaderEpoch { leader_epoch };
    check_epoch(claimed, leader_epoch, fenced, || FetchError::UnknownLeaderEpoch { leader_epoch })
}

impl Partition {
    /// Returns a fetch result without records, for a client that will read them from another replica.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn fetch_nothing(&self, current_leader_epoch: i32) -> Result<FetchResult, FetchError> {
        check_fetch_epoch(current_leader_epoch, self.leader_epoch())?;
        let (high_watermark, last_stable_offset) = (self.high_watermark(), self.last_stable_offset());
        let log_start_offset = self.replica.with_log(Log::log_start_offset)?;
        let records = FetchedRecords::default();
        Ok(FetchResult { high_watermark, last_stable_offset, log_start_offset, aborted: None, records, cold: None })
    }

    /// If `offset` lies in a damaged range, returns the first offset after that range.
    pub fn damaged_until(&self, offset: i64) -> Option<i64> {
        let upper = self.high_watermark();
        match self.replica.with_log(|log| log.read(offset, 1, true, upper)) {
            Ok(Err(ReadError::Damaged { to, .. })) => Some(to),
            _ => None,
        }
    }

    /// Like [`Self::damaged_until`], without waiting for the disk on the caller's thread.
    #[doc(hidden)]
    pub async fn end_of_damage(&self, offset: i64) -> Option<i64> {
        when_cached(|| self.damaged_until(offset)).await
    }

    /// Reads committed batches into memory, without waiting for the disk on the caller's thread. The first batch is whole.
    /// `leader_epoch` is compared as in [`FetchParams`].
    #[doc(hidden)]
    pub async fn read_batches(&self, offset: i64, max_bytes: usize, leader_epoch: i32) -> Result<Bytes, FetchError> {
        let params = FetchParams { current_leader_epoch: leader_epoch, ..FetchParams::whole_batch(offset, max_bytes) };
        self.read(&params).await
    }

    /// Like [`Self::read_batches`], with all parameters.
    pub(crate) async fn read(&self, params: &FetchParams) -> Result<Bytes, FetchError> {
        self.read_ahead_until(params, i64::MAX).await
    }

    /// Like [`Self::read`], but it downloads no chunk ahead that begins at `until` or later.
    pub(super) async fn read_ahead_until(&self, params: &FetchParams, until: i64) -> Result<Bytes, FetchError> {
        let records = when_cached(|| self.fetch_or_download(params, Some(until)).and_then(awaited)).await?.records;
        when_cached(|| records.read_all()).await.map_err(|error| FetchError::Storage(error.to_string().into()))
    }

    /// Committed records from an offset. The call may wait for the disk, so a task makes it inside `when_cached`.
    ///
    /// # Errors
    /// See [`FetchError`].
    pub fn fetch(&self, params: &FetchParams) -> Result<FetchResult, FetchError> {
        self.fetch_available(params).and_then(awaited)
    }

    /// Like [`Self::fetch`], but the result has no records while they are being downloaded.
    #[doc(hidden)]
    pub fn fetch_available(&self, params: &FetchParams) -> Result<FetchResult, FetchError> {
        self.fetch_or_download(params, Some(i64::MAX))
    }

    /// Like [`Self::fetch_available`], but the result has no records that are only in the store.
    #[doc(hidden)]
    pub fn fetch_local(&self, params: &FetchParams) -> Result<FetchResult, FetchError> {
        self.fetch_or_download(params, None)
    }

    fn fetch_or_download(&self, params: &FetchParams, ahead_until: Option<i64>) -> Result<FetchResult, FetchError> {
        let role = self.role();
        if !role.leads() && !params.follower_may_serve {
            return Err(FetchError::NotLeader);
        }
        check_fetch_epoch(params.current_leader_epoch, role.epoch())?;
        if let Some(why) = self.waiters.ended() {
            // The replica may exist until its Raft group has stopped, but a fetch can no longer wait on it.
            return Err(why.into());
        }
        let high_watermark = self.high_watermark();
        // One lock keeps the last stable offset consistent with the aborted transactions.
        let (last_stable_offset, read, log_start_offset) = self.replica.with_log(|log| {
            let last_stable_offset = log.last_stable_offset(high_watermark);
            #[cfg(any(test, feature = "test-hooks"))]
            let high_watermark = match crate::os::planted::Bug::ReadPastHighWatermark.is_planted() {
                true => log.log_end_offset(),
                false => high_watermark,
            };
            (last_stable_offset, read(log, params, (last_stable_offset, high_watermark)), log.log_start_offset())
        })?;
        let records = FetchedRecords::default();
        let empty =
            FetchResult { high_watermark, last_stable_offset, log_start_offset, aborted: None, records, cold: None };
        let (slices, aborted) = match read {
            Ok(found) => found,
            Err(ReadError::Tiered(_)) if let Some(until) = ahead_until => return self.fetch_cold(params, until, empty),
            Err(ReadError::Tiered(_)) => {
                return Ok(FetchResult { aborted: params.read_committed.then(Vec::new), cold: Some(Ok(())), ..empty });
            }
            // A client that still takes this broker for the leader would reset its position on OFFSET_OUT_OF_RANGE
            // (KIP-392).
            Err(ReadError::OutOfRange { log_end_offset, .. }) if !role.leads() && params.offset > log_end_offset => {
                return Err(FetchError::OffsetNotAvailable { log_end_offset });
            }
            Err(ReadError::OutOfRange { log_end_offset, .. })
                if params.offset >= log_end_offset
                    && (params.offset <= self.announced_end() || self.awaits_takeover()) =>
            {
                return Ok(empty);
            }
            Err(ReadError::OutOfRange { log_start_offset, log_end_offset }) => {
                return Err(FetchError::OffsetOutOfRange { log_start_offset, log_end_offset, high_watermark });
            }
            Err(error) => {
                self.report_read_failure(params.offset, &error);
                return Err(FetchError::Storage(error.to_string().into()));
            }
        };
        let pieces: io::Result<Vec<RecordSlice>> = slices.slices.into_iter().map(record_slice).collect();
        let pieces = pieces.map_err(|error| FetchError::Storage(error.to_string().into()))?;
        let records = FetchedRecords { slices: pieces, bytes: slices.bytes };
        Ok(FetchResult { aborted, records, ..empty })
    }
}

/// Makes `when_cached` wait for the download that a result lacks.
fn awaited(mut result: FetchResult) -> Result<FetchResult, FetchError> {
    result.cold.take().transpose()?;
    Ok(result)
}

/// The records and, for `read_committed`, the aborted transactions as (producer id, first offset).
type Read = (ReadSlices, Option<Vec<(i64, i64)>>);

fn read(log: &Log, params: &FetchParams, (last_stable, high_watermark): (i64, i64)) -> Result<Read, ReadError> {
    let FetchParams { offset, max_bytes, min_one, .. } = *params;
    if !params.read_committed {
        return Ok((log.read(offset, max_bytes, min_one, high_watermark)?, None));
    }
    let slices = log.read(offset, max_bytes, min_one, last_stable)?;
    let aborted = log.aborted_in(offset, &slices)?;
    let aborted = aborted.into_iter().map(|aborted| (aborted.producer_id, aborted.first_offset)).collect();
    Ok((slices, Some(aborted)))
}

/// Converts a slice. A file without a descriptor cannot be sent from the page cache, so its bytes are copied.
pub(super) fn record_slice(slice: FileSlice) -> io::Result<RecordSlice> {
    let FileSlice { file, position, len } = slice;
    if file.as_fd().is_some() {
        return Ok(RecordSlice::File { file, position, len });
    }
    let mut bytes = vec![0; len];
    cached::read_exact(&file, &mut bytes, position)?;
    Ok(RecordSlice::Memory(bytes.into()))
}

impl From<CommitError> for FetchError {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::NotLeader => Self::NotLeader,
            CommitError::Storage => Self::Storage(error.to_string().into()),
        }
    }
}

impl From<ReplicaError> for FetchError {
    fn from(error: ReplicaError) -> Self {
        match error {
            ReplicaError::Deleted | ReplicaError::NotLeader { .. } => Self::NotLeader,
            other => Self::Storage(other.to_string().into()),
        }
    }
}

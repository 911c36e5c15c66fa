//! Errors of the log, with one enum per kind of operation.

use std::{io, path::PathBuf};

use crate::os::disk::{is_shortage, is_unreadable, lacks_descriptors};

/// A log could not be opened, synced or changed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed.
    #[error("{path}: {cause}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A segment was written by a newer Tidemark.
    #[error("{path} has segment format {found}, this program reads up to {known}; start the version that wrote it")]
    NewerVersion {
        /// The segment.
        path: PathBuf,
        /// The format version in the segment header.
        found: u16,
        /// The format version that this program supports.
        known: u16,
    },
    /// The directory holds another partition than expected.
    #[error("{path} belongs to topic {found}, not to {expected}; move it out of the data directory")]
    WrongTopic {
        /// The directory.
        path: PathBuf,
        /// The topic id in the segment.
        found: uuid::Uuid,
        /// The topic id in the metadata.
        expected: uuid::Uuid,
    },
    /// The segment in which the log ended at its last checkpoint is gone.
    #[error("{path} is damaged: segment {segment} is missing; the replica is set aside")]
    Missing {
        /// The log's directory.
        path: PathBuf,
        /// The segment's base offset.
        segment: i64,
    },
    /// A required file is missing or corrupt.
    #[error("{path} is damaged: {what}; the replica is set aside")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
}

impl LogError {
    /// Whether disk space or file descriptors ran out, or a read that must not wait found nothing in memory.
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if is_shortage(cause))
    }

    /// Whether file descriptors ran out, which leaves the file unchanged.
    pub fn lacks_descriptors(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if lacks_descriptors(cause))
    }

    /// Whether the disk cannot read the data.
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if is_unreadable(cause))
    }
}

/// Why a frame was not appended. After an I/O error the log is unusable, because it is unknown how much was written.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// An I/O operation failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Compare-and-append found a different log end offset.
    #[error("the log ends at offset {end}, not at {expected}")]
    WrongEnd {
        /// The actual log end offset.
        end: i64,
        /// The log end offset that the caller expected.
        expected: i64,
    },
    /// A replayed frame does not have the next Raft index.
    #[error("got frame {index}, but expected frame {next}")]
    WrongIndex {
        /// The index of the frame.
        index: u64,
        /// The index that the log expects.
        next: u64,
    },
    /// The bytes are not a valid frame.
    #[error("the bytes are not a frame: {0}")]
    Frame(#[from] tidemark_record::BatchError),
}

/// A read was refused.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// There is no such offset.
    #[error("offset is outside {log_start_offset}..={log_end_offset}")]
    OutOfRange {
        /// The first offset in the log.
        log_start_offset: i64,
        /// The log end offset.
        log_end_offset: i64,
    },
    /// Only a slice in the store has the offset.
    #[error("offset {0} is only in the store")]
    Tiered(i64),
    /// The offset is in a damaged range. The rest of the log is still served.
    #[error("offsets {from}..{to} are damaged")]
    Damaged {
        /// First damaged offset.
        from: i64,
        /// First good offset after it.
        to: i64,
    },
    /// An I/O operation failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// A batch or transaction marker conflicts with the producer's state (Kafka's `ProducerAppendInfo`).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// OUT_OF_ORDER_SEQUENCE_NUMBER (45).
    #[error(
        "out of order sequence number for producer {producer_id}: {sequence} (incoming seq. number), {last} (current end sequence number)"
    )]
    OutOfOrder {
        /// The producer.
        producer_id: i64,
        /// The base sequence of the batch.
        sequence: i32,
        /// The last accepted sequence.
        last: i32,
    },
    /// INVALID_PRODUCER_EPOCH (47).
    #[error("epoch of producer {producer_id} is {epoch}, which is smaller than the last seen epoch {current}")]
    InvalidEpoch {
        /// The producer.
        producer_id: i64,
        /// The producer epoch of the batch.
        epoch: i16,
        /// The producer's current epoch.
        current: i16,
    },
    /// TRANSACTION_COORDINATOR_FENCED (52).
    #[error("invalid coordinator epoch for producer {producer_id}: {coordinator_epoch} (zombie), {current} (current)")]
    CoordinatorFenced {
        /// The producer.
        producer_id: i64,
        /// The coordinator epoch in the marker.
        coordinator_epoch: i32,
        /// The latest known coordinator epoch.
        current: i32,
    },
    /// The producer is unknown and the batch does not start at sequence 0. NOT_ENOUGH_REPLICAS (19) makes the client
    /// retry.
    #[error(
        "producer {producer_id} is unknown and starts at sequence {sequence}; the batch will be accepted on \
                 retry"
    )]
    Unknown {
        /// The producer.
        producer_id: i64,
        /// The base sequence of the batch.
        sequence: i32,
    },
    /// A batch outside of the transaction that is open: INVALID_TXN_STATE (48).
    #[error("expected a transactional write from producer {producer_id}")]
    InTransaction {
        /// The producer.
        producer_id: i64,
    },
    /// The transaction that the batch belongs to has ended meanwhile: INVALID_TXN_STATE (48).
    #[error("the batch of producer {producer_id} is not part of an ongoing transaction")]
    NotInTransaction {
        /// The producer.
        producer_id: i64,
    },
}

/// Attaches the path to a disk's error.
pub(super) fn at<T>(path: &std::path::Path, result: io::Result<T>) -> Result<T, LogError> {
    result.map_err(|cause| LogError::Io { path: path.to_path_buf(), cause })
}

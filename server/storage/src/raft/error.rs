//! Errors of the data directory and of a single replica.

use std::{io, path::PathBuf, sync::Arc};

use super::node_id::NodeId;
use crate::{
    journal::JournalError,
    log::{LogError, SequenceError},
    os::disk::lacks_descriptors,
};

/// The data directory cannot be used. The text tells the operator what to do.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Another process has locked the directory.
    #[error(
        "data directory {path} is in use by another process; stop that one, or give this broker its own with --data"
    )]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("data directory {path}: {cause}; check that it exists, is writable and has free space")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The disk is too full to write a small file. The previous version of the file is intact.
    #[error("{path}: {cause}; free up disk space")]
    Full {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A newer Tidemark wrote the directory.
    #[error("{path} has format {found}, this program reads up to {known}; start the version that wrote it")]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The format version in the file.
        found: u32,
        /// The format version that this program supports.
        known: u32,
    },
    /// The directory belongs to a cluster whose level this release does not support.
    #[error(
        "{path} has level {level} of tidemark.version, which release {} does not support; start release {needed} or a later one",
        crate::metadata::Release::OWN
    )]
    NewerLevel {
        /// The file.
        path: PathBuf,
        /// The level in the file.
        level: i16,
        /// The first release that supports the level.
        needed: String,
    },
    /// A Tidemark from before the first release wrote the directory.
    #[error(
        "{path} has format {found} of an unreleased Tidemark, this program reads {known}; move the directory away, or start the version that wrote it"
    )]
    OlderFormat {
        /// The file.
        path: PathBuf,
        /// The format version in the file.
        found: u32,
        /// The format version that this program supports.
        known: u32,
    },
    /// The directory belongs to another broker.
    #[error(
        "{path} belongs to node {found}, and this broker is node {expected}; give it its own --data or the right --node-id"
    )]
    OtherNode {
        /// The file.
        path: PathBuf,
        /// The node id in the file.
        found: i32,
        /// The node id of this broker.
        expected: i32,
    },
    /// `meta.properties` is invalid.
    #[error("{path} is damaged: {what}; restore it from a copy: the logs beside it are untouched")]
    Properties {
        /// The file.
        path: PathBuf,
        /// A description of the damage.
        what: String,
    },
    /// Recovering the cluster was interrupted.
    #[error(
        "{path} records an unfinished cluster recovery; run `tidemark cluster recover` again, with the same \
                 directories"
    )]
    Recovering {
        /// The file.
        path: PathBuf,
    },
    /// A log cannot be opened because disk space or file descriptors have run out.
    #[error(
        "{path}: {cause}; nothing is lost: free up disk space or inodes, or raise the limit of open files, then start \
                 again"
    )]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// An earlier write or sync failed. The broker is stopping, and nothing may be retried.
    #[error("{reason}")]
    Failed {
        /// What failed.
        reason: Arc<str>,
    },
    /// The journal cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A log cannot be read, in a way that concerns the whole broker.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl StorageError {
    /// Whether file descriptors ran out, in which case the operation can be retried.
    pub(super) fn lacks_descriptors(&self) -> bool {
        match self {
            Self::Io { cause, .. } => lacks_descriptors(cause),
            Self::Journal(error) => error.lacks_descriptors(),
            Self::Log(error) => error.lacks_descriptors(),
            _ => false,
        }
    }

    /// Whether disk space or file descriptors ran out. Nothing has changed, and the operation can be postponed.
    pub(super) fn is_retryable(&self) -> bool {
        matches!(self, Self::Journal(JournalError::Full { .. }) | Self::Full { .. }) || self.lacks_descriptors()
    }

    pub(super) fn at<T>(path: &std::path::Path, result: io::Result<T>) -> Result<T, Self> {
        result.map_err(|cause| Self::Io { path: path.to_path_buf(), cause })
    }
}

/// Why a replica rejected a write.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaError {
    /// The producer's batch does not follow its last one.
    #[error(transparent)]
    Sequence(#[from] SequenceError),
    /// Compare-and-append found a different log end offset.
    #[error("the log ends at offset {end}, not at {expected}")]
    WrongEnd {
        /// The actual log end offset.
        end: i64,
        /// The log end offset that the caller expected.
        expected: i64,
    },
    /// The replica is not the leader. If it lost the leadership while the batch was in flight, the batch may still be
    /// committed.
    #[error("this replica is not the leader in epoch {epoch}")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The newest epoch known.
        epoch: i32,
    },
    /// Too many proposals are pending.
    #[error("too many writes are waiting for replication")]
    Busy,
    /// The replica was deleted.
    #[error("the replica was deleted")]
    Deleted,
    /// The disk is full, failed or damaged.
    #[error("{0}")]
    Storage(String),
}

//! Errors of the journal. The messages tell the operator what to do.

use std::{io, path::PathBuf, sync::Arc};

use crate::os::disk::lacks_descriptors;

/// Why the journal could not be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// An I/O operation failed.
    #[error("journal {path}: {cause}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// A newer Tidemark wrote the file.
    #[error("{path} has format version {found}, this program reads up to {known}; start the version that wrote it")]
    NewerVersion {
        /// The file.
        path: PathBuf,
        /// The format version in the file.
        found: u32,
        /// The format version that this program supports.
        known: u32,
    },
    /// A Tidemark from before the first release wrote the file.
    #[error(
        "{path} has format version {found} of an unreleased Tidemark, this program reads {known}; move the data directory away, or start the version that wrote it"
    )]
    OlderVersion {
        /// The file.
        path: PathBuf,
        /// The format version in the file.
        found: u32,
        /// The format version that this program supports.
        known: u32,
    },
    /// No checkpoint file can be read.
    #[error("the checkpoint files in {path} are damaged; `tidemark log verify` shows what the segments still hold")]
    Checkpoints {
        /// The journal's directory.
        path: PathBuf,
    },
    /// Files that recovery needs are not there.
    #[error(
        "journal {path} lacks the bytes from position {from} on; restore the missing files, or run `tidemark log verify`"
    )]
    Missing {
        /// The journal's directory.
        path: PathBuf,
        /// Where replay had to start.
        from: u64,
    },
    /// A file ends inside its header.
    #[error("journal file {path} is cut off after {len} bytes; restore it, or run `tidemark log verify`")]
    CutOff {
        /// The file.
        path: PathBuf,
        /// Bytes that are left.
        len: u64,
    },
    /// Disk space or file descriptors ran out. The record was not written, and the journal remains usable.
    #[error("journal {path}: {cause}; nothing was written")]
    Full {
        /// The file that could not be created.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// An earlier write or sync failed; nothing is retried.
    #[error(transparent)]
    Failed(#[from] JournalFailure),
}

impl JournalError {
    /// Whether file descriptors ran out, which leaves the file unchanged.
    pub fn lacks_descriptors(&self) -> bool {
        matches!(self, Self::Io { cause, .. } | Self::Full { cause, .. } if lacks_descriptors(cause))
    }
}

/// A write or a sync of the journal failed. The kernel may have dropped the pages, so nothing is retried: the process
/// ends, and recovery decides at the next start.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "the journal could not {action}: {cause}; nothing more is acknowledged. Check the disk, then start again: all acknowledged records are recovered"
)]
pub struct JournalFailure {
    /// `write` or `sync`.
    pub action: &'static str,
    /// The operating system's error.
    pub cause: Arc<io::Error>,
}

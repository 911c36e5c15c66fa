//! Errors of compaction.

use super::super::error::LogError;

/// Why a pass did not finish. The log is unchanged or partly compacted, and valid in both cases.
#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// A source segment is corrupt, so the output is discarded.
    #[error("segment {segment} is damaged")]
    Damaged {
        /// Base offset of the segment.
        segment: i64,
    },
    /// A segment cannot be verified because its index is missing or corrupt. The next startup rebuilds it.
    #[error("segment {segment} cannot be verified because its index is missing or damaged")]
    Unchecked {
        /// Base offset of the segment.
        segment: i64,
    },
    /// A compacted segment would exceed the maximum segment size.
    #[error("segment {segment} would exceed the maximum segment size")]
    TooLarge {
        /// Base offset of the segment.
        segment: i64,
    },
    /// The pass was cancelled, or the log has been replaced.
    #[error("the compaction was cancelled")]
    Abandoned,
    /// An I/O operation failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

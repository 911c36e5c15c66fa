//! What a reader is told instead of records that it cannot get.

use std::{fmt, ops::Range};

/// Records of a reader's range that it did not get. Compaction, aborted transactions and transaction markers also leave
/// offsets without a record, but they are not reported.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Missed {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offsets. [`MissCause`] says what they mean.
    pub offsets: Range<i64>,
    /// What happened.
    pub cause: MissCause,
    /// For [`MissCause::Deleted`]: the end of the log when the reader noticed it.
    pub latest: Option<i64>,
}

/// Why a reader missed records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MissCause {
    /// Retention or DeleteRecords removed the offsets before they were read.
    Deleted,
    /// The topic is a mirrored copy, and its source deleted the offsets before they were copied.
    Gap,
    /// The reader had passed the offsets, but the log has lost them and may use them again for other records. This
    /// follows a restore from an older backup, or the promotion of a copy that was behind.
    Truncated,
    /// The topic was deleted and created again. All unread records of the old topic are lost, so the offsets are empty.
    Recreated,
    /// The reset policy of a group consumer moved it past the offsets.
    Reset,
}

impl Missed {
    pub(crate) fn new(topic: &str, partition: i32, offsets: Range<i64>, cause: MissCause) -> Self {
        Self { topic: topic.to_owned(), partition, offsets, cause, latest: None }
    }

    /// Whether this is the gap with which a copy begins. Every copy has one if its source had deleted old records
    /// before the mirror started, so callers usually mention it without failing.
    pub fn precedes_first_record(&self) -> bool {
        self.cause == MissCause::Gap && self.offsets.start == 0
    }
}

impl MissCause {
    /// Returns a stable name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Gap => "gap",
            Self::Truncated => "truncated",
            Self::Recreated => "recreated",
            Self::Reset => "reset",
        }
    }
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, offsets: Range { start, end }, cause, .. } = self;
        let what = match cause {
            MissCause::Deleted => "the records were deleted before they were read",
            MissCause::Gap => "the copy has a gap, because the source deleted the records before they were mirrored",
            MissCause::Truncated => "the log has lost these records, and other records may have their offsets",
            MissCause::Reset => "the group has no valid offset here, so it skips to the latest record",
            MissCause::Recreated => {
                return write!(f, "topic {topic} was deleted and created again, so its unread records are lost");
            }
        };
        match end.saturating_sub(1) {
            last if last > *start => write!(f, "partition {topic}-{partition}, offsets {start} to {last}: {what}"),
            _ => write!(f, "partition {topic}-{partition}, offset {start}: {what}"),
        }
    }
}

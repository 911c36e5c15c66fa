//! What a topic reader reads, in which order, and with how much memory.

use std::{ops::Range, sync::Arc};

use crate::{
    Cursor, Isolation,
    wire::{payload::ClockId, wanted_keys::WantedKeys, wanted_records::WantedRecords},
};

/// One end of a range. It is resolved in each partition when the reader opens.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bound {
    /// The start of the log.
    Earliest,
    /// The end of the log. With `ReadCommitted`, that is where the oldest open transaction begins.
    Latest,
    /// This offset. It may lie beyond the end of the log.
    Offset(i64),
    /// A time in milliseconds since 1970.
    ///
    /// As a start alone it is a seek: reading begins at the first record of that time or later, and continues whatever
    /// the timestamps are. A range that ends at a time selects by each record's timestamp instead. It is read to the
    /// end of the log, because timestamps need not increase.
    Timestamp(i64),
    /// This many offsets before the end of the log.
    Tail(i64),
    /// The positions of an earlier reader. A position beyond the end of its log is an error.
    ///
    /// A cursor of a mirror's source is also valid in the exact copy.
    Cursor(Cursor),
}

/// The order in which the partitions are combined. Each keeps its own order, even if its timestamps do not increase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Order {
    /// The partition whose next record is the oldest goes first.
    #[default]
    OldestFirst,
    /// Each partition is read from its end, and the one whose next record is the newest goes first. Such a reader does
    /// not follow.
    NewestFirst,
    /// Records are returned as they arrive, so a slow partition delays no other.
    Arrival,
}

/// Settings of a [`TopicReader`](super::TopicReader). Start from the default and change fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicReaderConfig {
    /// The partitions to read. Default all, and then a reader that follows also reads those that are added.
    pub partitions: Option<Vec<i32>>,
    /// The start of the range. Default the earliest record.
    pub from: Bound,
    /// The exclusive end of the range. Default the latest record.
    pub to: Bound,
    /// Whether the range includes records that are written after the reader opens. It then never ends at
    /// [`Bound::Latest`]. It ends at a time when that time has passed, and each partition has had a later record and is
    /// read to its end. Default false.
    pub follows: bool,
    /// Skips all but this many of the newest records that the range has when the reader opens. Default none.
    pub last: Option<u64>,
    /// The order of the partitions.
    pub order: Order,
    /// The isolation level.
    pub isolation: Isolation,
    /// The limit on the bytes that wait for their turn, as stored and decompressed. The responses in flight, the codec
    /// of one batch, and one record can add to it. Default 32 MiB.
    pub memory_bytes: usize,
    /// The usual size of a fetch response. Default 4 MiB.
    pub fetch_bytes: usize,
    /// Whether the next fetch is sent before its records are needed. Default true.
    pub reads_ahead: bool,
    /// Lets a Tidemark broker leave out the records with other keys. The reader may still return them. Default none.
    pub keys: Option<Arc<WantedKeys>>,
    /// The same for times and latest values. A range of timestamps needs none. With the clock of the payloads, the
    /// times in the bounds are theirs, and the caller selects the records. Default none.
    pub records: Option<WantedRecords>,
}

impl Default for TopicReaderConfig {
    fn default() -> Self {
        Self {
            partitions: None,
            from: Bound::Earliest,
            to: Bound::Latest,
            follows: false,
            last: None,
            order: Order::default(),
            isolation: Isolation::default(),
            memory_bytes: 32 << 20,
            fetch_bytes: 4 << 20,
            reads_ahead: true,
            keys: None,
            records: None,
        }
    }
}

impl TopicReaderConfig {
    /// Returns the timestamps that the range selects, unless it selects all.
    pub fn timestamps(&self) -> Option<Range<i64>> {
        match (&self.from, &self.to) {
            _ if self.is_by_payload() => None,
            (Bound::Timestamp(from), Bound::Timestamp(to)) => Some(*from..*to),
            (_, Bound::Timestamp(to)) => Some(i64::MIN..*to),
            _ => None,
        }
    }

    /// Returns what the reader asks of a broker besides keys.
    pub(super) fn wanted_records(&self) -> Option<WantedRecords> {
        let of_timestamps = |times| WantedRecords { times: Some(times), ..WantedRecords::default() };
        self.timestamps().map(of_timestamps).or_else(|| self.records.clone())
    }

    /// Whether the times in the bounds are those in the payloads. The caller must then select the records by them.
    pub(super) fn is_by_payload(&self) -> bool {
        self.records.as_ref().is_some_and(|wanted| wanted.clock != ClockId::TIMESTAMP)
    }

    /// Whether the range begins wherever the log does.
    pub(super) fn is_from_earliest(&self) -> bool {
        self.from == Bound::Earliest || self.is_by_payload() && matches!(self.from, Bound::Timestamp(_))
    }

    /// Whether the bounds are in the wrong order, so that the range is empty whatever the topic holds.
    pub fn is_reversed(&self) -> bool {
        match (&self.from, &self.to) {
            (Bound::Timestamp(from), Bound::Timestamp(to)) | (Bound::Offset(from), Bound::Offset(to)) => from > to,
            bounds => matches!(bounds, (Bound::Latest, Bound::Earliest)),
        }
    }

    /// Returns the offsets that the range has in a partition that was created after the reader opened.
    pub(super) fn later_offsets(&self) -> Range<i64> {
        let start = if let Bound::Offset(offset) = self.from { offset } else { 0 };
        start..match self.to {
            Bound::Offset(offset) if self.follows => offset,
            Bound::Latest | Bound::Timestamp(_) if self.follows => i64::MAX,
            _ => 0,
        }
    }
}

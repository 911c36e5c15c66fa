//! Turns a stored batch into records, one at a time. `tidemark_record::decoder` decompresses them.

use std::ops::Range;

use bytes::Bytes;
use tidemark_record::{BatchDecoder, BatchHeader, RecordHead, Records, inflate::INFLATED_BYTES_MAX};

use super::{Batch, LentRecord, RawRecord, lent::Whole};
use crate::record::{Header, Record};

/// A limit on the decompressed size of a batch for callers that do not keep its records. It bounds their work.
pub const STREAMED_BATCH_BYTES_MAX: usize = 256 << 20;

/// A record that is not decompressed yet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Upcoming {
    pub offset: i64,
    pub timestamp_ms: i64,
    head: RecordHead,
}

impl Upcoming {
    /// The decompressed size.
    pub fn bytes(&self) -> usize {
        self.head.len
    }
}

/// What [`BatchRecords::lend`] has passed.
#[derive(Debug, Default)]
pub(super) struct Lent {
    pub bytes: usize,
    /// The offset after the last record, or 0.
    pub next_offset: i64,
    pub has_later_record: bool,
    /// Whether the visitor wants no more for now.
    pub is_stopped: bool,
}

/// The remaining records of a batch. An error describes the damage.
#[derive(Debug)]
pub(super) struct BatchRecords {
    pub header: BatchHeader,
    pub decoder: BatchDecoder,
}

impl BatchRecords {
    pub fn new(Batch { header, bytes }: &Batch, inflated_bytes_max: usize) -> Result<Self, String> {
        let codec = header.compression().ok_or_else(|| format!("codec {} is not defined", header.attributes.0 & 7))?;
        let decoder = BatchDecoder::new(codec, bytes, header.records_count, inflated_bytes_max);
        Ok(Self { header: *header, decoder: decoder.map_err(|cause| cause.to_string())? })
    }

    pub fn peek(&mut self) -> Result<Option<Upcoming>, String> {
        let head = self.decoder.peek().map_err(|cause| cause.to_string())?;
        Ok(head.map(|head| Upcoming {
            offset: self.header.base_offset.saturating_add(i64::from(head.offset_delta)),
            timestamp_ms: self.header.timestamp_of(head.timestamp_delta),
            head,
        }))
    }

    pub fn skip(&mut self, upcoming: &Upcoming) -> Result<(), String> {
        self.decoder.skip(&upcoming.head).map_err(|cause| cause.to_string())
    }

    /// Returns the record. `store` chooses the memory of which its key, value and headers are slices.
    pub fn take(&mut self, upcoming: &Upcoming, store: impl FnOnce(Bytes) -> Bytes) -> Result<Record, String> {
        let Upcoming { offset, timestamp_ms, head } = *upcoming;
        let bytes = store(self.decoder.take(&head).map_err(|cause| cause.to_string())?);
        let Some(Ok(record)) = Records::new(&bytes, 1).next() else {
            return Err(format!("the record at offset {offset} is malformed"));
        };
        // A stored header can have 2 bytes, which is far less than it needs in memory.
        if record.headers_count() > INFLATED_BYTES_MAX / size_of::<Header>() {
            return Err(format!("the record at offset {offset} has too many headers"));
        }
        let mut taken = Record { offset, timestamp_ms, key: None, value: None, headers: Vec::new() };
        taken.set_content(&bytes, &record);
        Ok(taken)
    }

    /// Passes the records that are decompressed already, and shows those in the ranges to `visit`. It ends before anything
    /// unusual, which [`Self::peek`] and [`Self::take`] then handle.
    pub fn lend(
        &mut self,
        offsets: &Range<i64>,
        timestamps: Option<&Range<i64>>,
        mut visit: impl FnMut(LentRecord<'_>) -> bool,
    ) -> Lent {
        const HEADERS_MAX: usize = 1024;
        let header = self.header;
        let mut lent = Lent::default();
        let mut room = Record { offset: 0, timestamp_ms: 0, key: None, value: None, headers: Vec::new() };
        lent.bytes = self.decoder.pass_while(|bytes, stored| {
            let offset = header.base_offset.saturating_add(stored.offset_delta.into());
            if lent.is_stopped || offset >= offsets.end || stored.headers_count() > HEADERS_MAX {
                return false;
            }
            lent.next_offset = lent.next_offset.max(offset + 1);
            let timestamp_ms = header.timestamp_of(stored.timestamp_delta);
            lent.has_later_record |= timestamps.is_some_and(|wanted| timestamp_ms >= wanted.end);
            if offset >= offsets.start && timestamps.is_none_or(|wanted| wanted.contains(&timestamp_ms)) {
                let raw = RawRecord { offset, timestamp_ms, key: stored.key, value: stored.value };
                lent.is_stopped = !visit(LentRecord { raw, whole: Whole::Stored(stored, bytes, &mut room) });
            }
            true
        });
        lent
    }

    /// Returns the next record at or after `offset_min`.
    pub fn next_from(&mut self, offset_min: i64) -> Result<Option<Record>, String> {
        while let Some(upcoming) = self.peek()? {
            if upcoming.offset >= offset_min {
                return self.take(&upcoming, |bytes| bytes).map(Some);
            }
            self.skip(&upcoming)?;
        }
        Ok(None)
    }
}

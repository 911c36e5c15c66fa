//! Decides which records of a batch to keep (Kafka's `Cleaner.shouldRetainRecord` and `MemoryRecords.filterTo`).
//!
//! A batch that keeps all records is copied byte for byte. A filtered batch keeps its first and last offset, epoch and
//! sequence. A batch without remaining records is dropped, except that a producer's last batch stays empty to preserve
//! the sequence. Tombstones get a delete horizon when they are first compacted (KIP-534), which sets attribute bit 6
//! and is stored as the base timestamp.
//!
//! `transactions` tracks aborted transactions and the markers that are still needed.

use std::collections::HashMap;

use bytes::Bytes;
use tidemark_record::{
    Attributes, BatchHeader, Compression, HEADER_LEN, Record, Records, TimestampType, builder,
    inflate::INFLATED_BYTES_MAX, record::write_record,
};

use super::{offset_map::OffsetMap, thin::Sieve};

const DELETE_HORIZON: i16 = 0x40;
const CODEC: i16 = 0x07;

/// The inputs for filtering records.
#[derive(Debug)]
pub(super) struct Rules<'a> {
    pub map: &'a OffsetMap,
    /// The map covers the dirty records below this offset. All later records are kept.
    pub covered: i64,
    /// Last offsets of the producers' last batches.
    pub last_offsets: &'a HashMap<i64, i64>,
    pub now_ms: i64,
    pub delete_retention_ms: i64,
    /// In a pass that thins, this alone decides.
    pub sieve: Option<&'a Sieve<'a>>,
}

/// The part of a batch that is kept.
#[derive(Debug, PartialEq)]
pub(super) enum Remainder {
    Whole,
    Rewritten(Bytes),
    Nothing,
}

/// The result of filtering a batch.
#[derive(Debug)]
pub(super) struct FilterResult {
    pub kept: Remainder,
    /// When the retained tombstones may be removed. `None` unless they were compacted together with all earlier
    /// records.
    pub horizon_ms: Option<i64>,
}

impl FilterResult {
    pub(super) fn whole() -> Self {
        Self { kept: Remainder::Whole, horizon_ms: None }
    }
}

/// A summary of the records to keep, computed before any is written.
struct RetainedSummary {
    kept: i32,
    tombstones: bool,
    max_timestamp: i64,
}

/// Whether compaction looks into a batch.
pub(super) fn holds_keys(header: &BatchHeader) -> bool {
    !header.is_internal() && !header.attributes.is_control()
}

impl Rules<'_> {
    pub fn evaluate(&self, header: &BatchHeader, batch: &[u8]) -> FilterResult {
        // If the batch extends past the map, the next pass handles its tombstones.
        let reaches_beyond = header.next_offset() > self.covered;
        if !holds_keys(header) || header.base_offset >= self.covered {
            return FilterResult::whole();
        }
        // Keep an unreadable batch whole. Its compressed data may be invalid or exceed the decompression limit.
        let Ok(payload) = builder::inflated(header, batch, INFLATED_BYTES_MAX) else { return FilterResult::whole() };
        let Some(tally) = self.tally(header, &payload) else { return FilterResult::whole() };
        if tally.kept == 0 {
            self.sieve.inspect(|sieve| sieve.note_removed(header, &payload));
            return self.filter_aborted(header);
        }
        let begins = tally.tombstones && !reaches_beyond && !header.attributes.has_delete_horizon();
        let base_timestamp = match begins {
            true => self.now_ms.saturating_add(self.delete_retention_ms),
            false => header.base_timestamp,
        };
        let horizon_ms = (tally.tombstones && !reaches_beyond).then_some(base_timestamp);
        if tally.kept == header.records_count && !begins {
            return FilterResult { kept: Remainder::Whole, horizon_ms };
        }
        match rewritten(header, &payload, (&tally, base_timestamp, begins), |record| self.keeps(header, record)) {
            Some(batch) => {
                self.sieve.inspect(|sieve| sieve.note_removed(header, &payload));
                FilterResult { kept: Remainder::Rewritten(batch), horizon_ms }
            }
            None => FilterResult::whole(),
        }
    }

    /// Handles a batch that keeps no records.
    pub fn filter_aborted(&self, header: &BatchHeader) -> FilterResult {
        let kept = if self.is_last_of_producer(header) { Self::emptied(header) } else { Remainder::Nothing };
        FilterResult { kept, horizon_ms: None }
    }

    /// Handles a marker whose transaction has no records left. No horizon is reported, because markers alone never
    /// trigger a pass.
    pub fn filter_marker(&self, header: &BatchHeader, batch: &[u8]) -> FilterResult {
        // The marker preserves the producer's epoch.
        if self.is_last_of_producer(header) {
            return FilterResult::whole();
        }
        if header.attributes.has_delete_horizon() {
            let kept = if header.base_timestamp <= self.now_ms { Remainder::Nothing } else { Remainder::Whole };
            return FilterResult { kept, horizon_ms: None };
        }
        let tally =
            RetainedSummary { kept: header.records_count, tombstones: false, max_timestamp: header.max_timestamp };
        let horizon_ms = self.now_ms.saturating_add(self.delete_retention_ms);
        let payload = batch.get(HEADER_LEN..).unwrap_or_default();
        let kept = rewritten(header, payload, (&tally, horizon_ms, true), |_| true)
            .map_or(Remainder::Whole, Remainder::Rewritten);
        FilterResult { kept, horizon_ms: None }
    }

    /// Summarises the records to keep. Returns `None` if they are malformed.
    fn tally(&self, header: &BatchHeader, payload: &[u8]) -> Option<RetainedSummary> {
        let mut tally = RetainedSummary { kept: 0, tombstones: false, max_timestamp: -1 };
        let mut records = Records::new(payload, header.records_count);
        for record in records.by_ref() {
            let record = record.ok()?;
            if self.keeps(header, &record) {
                tally.kept += 1;
                tally.tombstones |= record.value.is_none() && self.sieve.is_none();
                let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
                tally.max_timestamp = tally.max_timestamp.max(timestamp);
            }
        }
        records.finish().ok().map(|()| tally)
    }

    fn keeps(&self, header: &BatchHeader, record: &Record<'_>) -> bool {
        let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
        if offset >= self.covered {
            return true;
        } else if let Some(sieve) = self.sieve {
            return sieve.keeps(header, record);
        }
        // Records without a key date from before the topic was compacted.
        let Some(key) = record.key else { return false };
        let horizon = header.attributes.has_delete_horizon().then_some(header.base_timestamp);
        let expired = record.value.is_none() && horizon.is_some_and(|horizon| horizon <= self.now_ms);
        !expired && self.map.get(key).is_none_or(|last| last <= offset)
    }

    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        header.has_producer_id() && self.last_offsets.get(&header.producer_id) == Some(&header.last_offset())
    }

    /// The batch without its records (Kafka `DefaultRecordBatch.writeEmptyHeader`).
    fn emptied(header: &BatchHeader) -> Remainder {
        if header.records_count == 0 {
            return Remainder::Whole;
        }
        let attributes = Attributes(header.attributes.0 & !(CODEC | DELETE_HORIZON));
        let emptied = BatchHeader { attributes, base_timestamp: -1, records_count: 0, ..*header };
        Remainder::Rewritten(builder::sealed(emptied, &[]))
    }
}

/// The batch with the records that stay, in its own codec.
fn rewritten(
    header: &BatchHeader,
    payload: &[u8],
    (tally, base_timestamp, begins): (&RetainedSummary, i64, bool),
    keeps: impl Fn(&Record<'_>) -> bool,
) -> Option<Bytes> {
    let mut out = Vec::with_capacity(payload.len());
    for record in Records::new(payload, header.records_count) {
        let record = record.ok()?;
        if keeps(&record) {
            let timestamp = header.base_timestamp.wrapping_add(record.timestamp_delta);
            let delta = timestamp.wrapping_sub(base_timestamp);
            let headers: Vec<_> = record.headers().map(|header| (header.name, header.value)).collect();
            write_record(&mut out, record.offset_delta, delta, record.key, record.value, headers.into_iter());
        }
    }
    let codec = header.compression()?;
    let payload = if codec == Compression::None { out } else { codec.compress(&out, None).ok()? };
    let max_timestamp = match header.attributes.timestamp_type() {
        TimestampType::Create => tally.max_timestamp,
        TimestampType::LogAppend => header.max_timestamp,
    };
    let attributes = Attributes(header.attributes.0 | if begins { DELETE_HORIZON } else { 0 });
    let records_count = tally.kept;
    Some(builder::sealed(BatchHeader { attributes, base_timestamp, max_timestamp, records_count, ..*header }, &payload))
}

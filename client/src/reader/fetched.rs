//! The result of a fetch: checksummed batches that are slices of the response, and their decoding into records.

use std::{collections::HashSet, ops::Range};

use bytes::Bytes;
use tidemark_record::{BatchHeader, HEADER_LEN, Records, batch};

use super::{FetchLimits, decode::BatchRecords};
use crate::{Isolation, ReadError, record::Record};

/// The type of the control record that ends a transaction without committing it.
const ABORT: i16 = 0;
/// The type of the control record that commits a transaction.
const COMMIT: i16 = 1;

/// The result of a fetch for one partition. Records are decoded on demand.
#[derive(Debug, Clone)]
pub struct Fetched {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The requested offset.
    pub offset: i64,
    /// The offset to ask for next: after the last whole batch, or `offset` again if there was none.
    pub next_offset: i64,
    /// The offset after the last committed record.
    pub high_watermark: i64,
    /// The last stable offset, or -1 if the broker does not report it.
    pub last_stable_offset: i64,
    /// The log start offset, or -1 if the broker does not report it.
    pub log_start_offset: i64,
    pub(super) batches: Vec<Batch>,
    pub(super) inflated_bytes_max: usize,
    /// The size of the response that the batches keep in memory.
    pub(super) response_bytes: usize,
    /// A leader epoch in which the log reached `next_offset`.
    pub(super) leader_epoch: Option<i32>,
    /// The offsets that may belong to a gap: those without a batch, and those of the abort markers that a mirror writes
    /// into a gap.
    pub(super) unused: Vec<Range<i64>>,
    pub(super) aborted: Vec<(i64, i64)>,
}

/// A record batch as the broker stores it. Its checksum has been verified.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The header.
    pub header: BatchHeader,
    /// The bytes of the whole batch.
    pub bytes: Bytes,
}

/// An aborted transaction from a Fetch response.
#[derive(Debug, Clone, Copy)]
pub(super) struct AbortedTransaction {
    pub(super) producer_id: i64,
    pub(super) first_offset: i64,
}

/// A batch that cannot be decoded.
#[doc(hidden)]
#[derive(Debug)]
pub struct Damage {
    pub offsets: Range<i64>,
    pub error: ReadError,
}

/// The records of a fetch, which are decompressed one by one.
#[doc(hidden)]
#[derive(Debug)]
pub struct FetchedRecords {
    fetched: Fetched,
    /// The number of the batch that is being decoded.
    batch: usize,
    current: Option<BatchRecords>,
}

impl Iterator for FetchedRecords {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.fetched.next_record(&mut self.batch, &mut self.current).map(|next| next.map_err(|damage| damage.error))
    }
}

impl Fetched {
    /// Returns the producer id and the first offset of each aborted transaction that reaches into a fetch with
    /// `read_committed`.
    pub fn aborted_transactions(&self) -> &[(i64, i64)] {
        &self.aborted
    }
    pub(super) fn empty(topic: &str, partition: i32, offset: i64) -> Self {
        Self {
            topic: topic.to_owned(),
            partition,
            offset,
            next_offset: offset,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            batches: Vec::new(),
            inflated_bytes_max: 0,
            response_bytes: 0,
            leader_epoch: None,
            unused: Vec::new(),
            aborted: Vec::new(),
        }
    }

    /// Returns the records from `offset` on, without control records. They are decompressed one by one.
    ///
    /// A corrupt batch yields an error and ends the iteration.
    pub fn records(&self) -> impl Iterator<Item = Result<Record, ReadError>> + '_ {
        let mut records = self.records_past_damage();
        let mut has_failed = false;
        std::iter::from_fn(move || {
            let next = if has_failed { None } else { records.next() }?;
            has_failed = next.is_err();
            Some(next.map_err(|damage| damage.error))
        })
    }

    /// Like [`Self::records`], but goes on with the next batch after one that cannot be decoded.
    #[doc(hidden)]
    pub fn records_past_damage(&self) -> impl Iterator<Item = Result<Record, Damage>> + '_ {
        let mut batch = 0;
        let mut current = None;
        std::iter::from_fn(move || self.next_record(&mut batch, &mut current))
    }

    /// Like [`Self::records`], for a caller that keeps the iterator.
    #[doc(hidden)]
    pub fn into_stream(self) -> FetchedRecords {
        FetchedRecords { fetched: self, batch: 0, current: None }
    }

    fn next_record(&self, number: &mut usize, current: &mut Option<BatchRecords>) -> Option<Result<Record, Damage>> {
        while let Some(batch) = self.batches.get(*number) {
            let records = match current {
                Some(records) => Ok(records),
                None => BatchRecords::new(batch, self.inflated_bytes_max).map(|records| current.insert(records)),
            };
            let next = records.and_then(|records| records.next_from(self.offset));
            if let Ok(Some(record)) = next {
                return Some(Ok(record));
            }
            *number += 1;
            *current = None;
            if let Err(cause) = next {
                let offsets = batch.header.base_offset..batch.header.next_offset();
                return Some(Err(Damage { error: self.damaged(offsets.start, cause), offsets }));
            }
        }
        None
    }

    /// All records at once.
    ///
    /// # Errors
    /// [`ReadError::Damaged`].
    pub fn into_records(self) -> Result<Vec<Record>, ReadError> {
        self.records().collect()
    }

    /// Returns the batches as stored, without control batches and, for `ReadCommitted`, without aborted ones. The first
    /// may begin before `offset`.
    pub fn batches(&self) -> &[Batch] {
        &self.batches
    }

    /// Whether the response had no batch.
    pub fn is_empty(&self) -> bool {
        self.next_offset == self.offset
    }

    /// Removes the records below `offset`.
    pub(crate) fn skip_to(&mut self, offset: i64) {
        self.offset = offset.clamp(self.offset, self.next_offset);
        self.batches.retain(|batch| batch.header.last_offset() >= offset);
    }

    /// Returns the end of the records that are visible at an isolation level, or -1 if the response does not have it.
    pub fn end(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::ReadCommitted if self.last_stable_offset >= 0 => self.last_stable_offset,
            _ => self.high_watermark,
        }
    }

    /// Returns the part before offsets that have no records, and keeps the part after them.
    pub(super) fn split_around(&mut self, unused: &Range<i64>) -> Self {
        let after = self.batches.split_off(self.batches.partition_point(|it| it.header.base_offset < unused.start));
        let batches = std::mem::take(&mut self.batches);
        let before = Self { next_offset: unused.start, batches, response_bytes: 0, leader_epoch: None, ..self.clone() };
        (self.offset, self.batches) = (unused.end, after);
        before
    }

    fn damaged(&self, offset: i64, cause: String) -> ReadError {
        ReadError::Damaged { topic: self.topic.clone(), partition: self.partition, offset, cause }
    }

    /// Splits `records` into batches, checks them and advances `next_offset`. An incomplete or corrupt batch after
    /// valid ones is left for the next fetch.
    ///
    /// # Errors
    /// The first batch is incomplete or corrupt.
    pub(super) fn take_batches(
        &mut self,
        mut records: Bytes,
        aborted: Option<Vec<AbortedTransaction>>,
        limits: &FetchLimits,
    ) -> Result<(), ReadError> {
        (self.inflated_bytes_max, self.response_bytes) = (limits.inflated_bytes_max, records.len());
        let mut transactions = aborted.map(Transactions::new);
        while !records.is_empty() {
            let batch = match next_batch(&mut records) {
                Ok(batch) => batch,
                Err(_) if !self.is_empty() => break,
                Err(cause) => return Err(self.damaged(self.offset, cause)),
            };
            self.pass(&batch);
            let given = transactions.as_mut().is_none_or(|transactions| transactions.is_committed(&batch));
            if given && !batch.header.attributes.is_control() && batch.header.last_offset() >= self.offset {
                self.batches.push(batch);
            }
        }
        Ok(())
    }

    /// Advances `next_offset` past a batch.
    fn pass(&mut self, batch: &Batch) {
        let header = &batch.header;
        let is_used = !header.attributes.is_control() || control_type(batch) == Some(COMMIT);
        let unused = self.next_offset..if is_used { header.base_offset } else { header.next_offset() };
        match self.unused.last_mut() {
            _ if unused.is_empty() => {}
            Some(last) if last.end == unused.start => last.end = unused.end,
            _ => self.unused.push(unused),
        }
        self.next_offset = self.next_offset.max(header.next_offset());
        self.leader_epoch = Some(header.partition_leader_epoch);
    }
}

pub(super) fn next_batch(records: &mut Bytes) -> Result<Batch, String> {
    let header = BatchHeader::parse(records).map_err(|cause| cause.to_string())?;
    let size = header.size_in_bytes();
    if size > records.len() {
        return Err(format!("the batch is truncated: it has {} of {size} bytes", records.len()));
    }
    let bytes = records.split_to(size);
    batch::verify(&bytes).map_err(|cause| cause.to_string())?;
    Ok(Batch { header, bytes })
}

/// Recognises the batches of aborted transactions. Batches must be passed in offset order.
struct Transactions {
    /// The aborted transactions that have not begun yet, in descending order of their first offset.
    ahead: Vec<AbortedTransaction>,
    /// The producers whose records are skipped until their abort marker.
    aborting: HashSet<i64>,
}

impl Transactions {
    fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
        Self { ahead: aborted, aborting: HashSet::new() }
    }

    fn is_committed(&mut self, batch: &Batch) -> bool {
        let header = &batch.header;
        while let Some(begun) = self.ahead.pop_if(|aborted| aborted.first_offset <= header.last_offset()) {
            self.aborting.insert(begun.producer_id);
        }
        if header.attributes.is_control() && control_type(batch) == Some(ABORT) {
            self.aborting.remove(&header.producer_id);
        }
        !(header.attributes.is_transactional() && self.aborting.contains(&header.producer_id))
    }
}

/// The second 16 bits of a control record's key.
fn control_type(batch: &Batch) -> Option<i16> {
    let payload = batch.bytes.get(HEADER_LEN..)?;
    let key = Records::new(payload, 1).next()?.ok()?.key?;
    Some(i16::from_be_bytes(*key.get(2..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use tidemark_record::{BatchBuilder, Compression, builder};

    use super::*;

    fn fetched(offset: i64) -> Fetched {
        Fetched::empty("t", 0, offset)
    }

    fn batch(base_offset: i64, codec: Compression, values: &[&str]) -> BatchBuilder {
        let mut builder = BatchBuilder::new().compression(codec, None).base_offset(base_offset);
        for value in values {
            let headers = [(&b"h"[..], Some(&b"1"[..])), (b"h", None)];
            builder.append(1000, Some(b"k"), Some(value.as_bytes()), headers.into_iter());
        }
        builder
    }

    fn offsets(fetched: &Fetched) -> Vec<i64> {
        fetched.records().map(|record| record.unwrap().offset).collect()
    }

    fn take(offset: i64, batches: &[Bytes], aborted: Option<Vec<AbortedTransaction>>) -> Result<Fetched, ReadError> {
        let mut fetched = fetched(offset);
        fetched.take_batches(batches.concat().into(), aborted, &FetchLimits::default()).map(|()| fetched)
    }

    #[test]
    fn records_of_every_codec_come_whole_and_from_the_offset_on() {
        for codec in Compression::ALL {
            let batches =
                [batch(5, codec, &["a", "b", "c"]).build().unwrap(), batch(10, codec, &["d"]).build().unwrap()];
            let fetched = take(6, &batches, None).unwrap();
            assert_eq!(offsets(&fetched), [6, 7, 10]);
            assert_eq!(fetched.next_offset, 11);
            let record = fetched.records().next().unwrap().unwrap();
            assert_eq!((record.timestamp_ms, record.value.unwrap()), (1000, Bytes::from_static(b"b")));
            let names: Vec<_> = record.headers.iter().map(|header| (header.name_lossy(), &header.value)).collect();
            assert_eq!(names, [("h".into(), &Some(Bytes::from_static(b"1"))), ("h".into(), &None)]);
        }
    }

    #[test]
    fn a_record_is_a_slice_of_the_response() {
        let response: Bytes = batch(0, Compression::None, &["value"]).build().unwrap();
        let mut fetched = fetched(0);
        fetched.take_batches(response.clone(), None, &FetchLimits::default()).unwrap();
        let record = fetched.records().next().unwrap().unwrap();
        assert!(response.as_ptr_range().contains(&record.value.unwrap().as_ptr()));
    }

    #[test]
    fn a_truncated_batch_is_an_error_only_if_it_is_the_first() {
        let (first, second) = (batch(0, Compression::None, &["a"]), batch(1, Compression::None, &["b"]));
        let mut bytes = [first.build().unwrap(), second.build().unwrap()].concat();
        bytes.pop();
        let cut = take(0, &[bytes.into()], None).unwrap();
        assert_eq!((offsets(&cut), cut.next_offset), (vec![0], 1));
        let alone = batch(1, Compression::None, &["b"]).build().unwrap();
        assert!(matches!(take(1, &[alone.slice(..alone.len() - 1)], None), Err(ReadError::Damaged { offset: 1, .. })));
    }

    #[test]
    fn batches_before_a_flipped_bit_are_returned() {
        let good = batch(0, Compression::None, &["a"]).build().unwrap();
        let mut bad = batch(1, Compression::None, &["b"]).build().unwrap().to_vec();
        let last = bad.len() - 1;
        bad[last] ^= 1;
        let bad = Bytes::from(bad);
        let fetched = take(0, &[good, bad.clone()], None).unwrap();
        assert_eq!(fetched.next_offset, 1);
        assert!(matches!(take(1, &[bad], None), Err(ReadError::Damaged { .. })));
    }

    #[test]
    fn malformed_records_end_the_iteration_with_an_error() {
        let mut header = BatchHeader::parse(&batch(0, Compression::None, &["a"]).build().unwrap()).unwrap();
        header.records_count = i32::MAX;
        let fetched =
            take(0, &[builder::sealed(header, &[2, 0]), batch(1, Compression::None, &["b"]).build().unwrap()], None);
        let records: Vec<_> = fetched.as_ref().unwrap().records().collect();
        assert!(matches!(records.as_slice(), [Err(ReadError::Damaged { offset: 0, .. })]), "{records:?}");
        let bomb = batch(0, Compression::Zstd, &[&"0".repeat(2 << 20)]).build().unwrap();
        let mut fetched = take(0, &[bomb], None).unwrap();
        fetched.inflated_bytes_max = 1 << 20;
        assert!(fetched.into_records().is_err());
    }

    fn marker(base_offset: i64, producer_id: i64, kind: u8) -> Bytes {
        let mut builder =
            BatchBuilder::new().base_offset(base_offset).producer(producer_id, 0, -1).transactional().control();
        builder.append_plain(0, Some(&[0, 0, 0, kind]), Some(&[0; 6]));
        builder.build().unwrap()
    }

    #[test]
    fn aborted_records_are_left_out_only_where_the_response_names_them() {
        let of = |base_offset, producer_id| {
            batch(base_offset, Compression::None, &["x"]).producer(producer_id, 0, 0).transactional().build().unwrap()
        };
        let batches = [of(0, 7), of(1, 8), marker(2, 7, 0), of(3, 7), marker(4, 7, 1), marker(5, 8, 1)];
        let aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 0 }];
        let committed = take(0, &batches, Some(aborted)).unwrap();
        assert_eq!((offsets(&committed), committed.next_offset), (vec![1, 3], 6));
        assert_eq!(offsets(&take(0, &batches, None).unwrap()), [0, 1, 3]);
    }
}

//! A partition of the model: its stored batches, and a ledger of every record that it was ever meant to have.

use std::ops::Range;

use bytes::Bytes;
use tidemark_record::{
    BatchBuilder, BatchHeader, Compression, EndTransactionMarker, TransactionResult, builder, record::write_record,
};

/// What has become of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    Stored,
    /// A reader may pass it without a word.
    Compacted,
    /// The source of the copy deleted it.
    InGap,
    /// The log was restored from a backup without it.
    Truncated,
}

/// A record in the ledger. Its value begins with its index there.
#[derive(Debug, Clone)]
pub struct Written {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub size: usize,
    pub fate: Fate,
    pub is_aborted: bool,
}

#[derive(Debug, Clone)]
pub struct Stored {
    pub header: BatchHeader,
    pub bytes: Bytes,
    /// The indexes of its records in the ledger.
    pub records: Vec<usize>,
}

#[derive(Debug, Default)]
pub struct Log {
    pub ledger: Vec<Written>,
    pub batches: Vec<Stored>,
    pub start: i64,
    pub end: i64,
    pub leader: i32,
    /// Each leader epoch with its first offset.
    pub epochs: Vec<(i32, i64)>,
    /// The producers with an open transaction, and where it begins.
    pub open: Vec<(i64, i64)>,
    /// The producer and the offsets of each aborted transaction, including its marker.
    pub aborted: Vec<(i64, Range<i64>)>,
    pub gaps: Vec<Range<i64>>,
    /// A restore keeps the offsets below it.
    pub backed_up: i64,
}

impl Log {
    pub fn new(leader: i32) -> Self {
        Self { leader, epochs: vec![(0, 0)], ..Self::default() }
    }

    pub fn epoch(&self) -> i32 {
        self.epochs.last().unwrap().0
    }

    pub fn visible_end(&self, is_committed: bool) -> i64 {
        let open = self.open.iter().filter(|_| is_committed).map(|(_, first)| *first);
        open.min().unwrap_or(self.end).max(self.start)
    }

    /// Appends records with these timestamps and sizes, in a transaction if there is a producer.
    pub fn append(&mut self, records: &[(i64, usize)], codec: Compression, producer: Option<i64>) {
        let mut batch = BatchBuilder::new().compression(codec, None);
        if let Some(producer) = producer {
            batch = batch.producer(producer, 0, 0).transactional();
            if !self.open.iter().any(|(other, _)| *other == producer) {
                self.open.push((producer, self.end));
            }
        }
        batch.append_plain(records[0].0, None, None);
        let first = self.ledger.len();
        self.ledger.extend((self.end..).zip(records).map(|(offset, &(timestamp_ms, size))| Written {
            offset,
            timestamp_ms,
            size,
            fate: Fate::Stored,
            is_aborted: false,
        }));
        let header =
            BatchHeader { last_offset_delta: records.len() as i32 - 1, ..self.placed(&batch.build().unwrap()) };
        self.batches.push(self.encode(header, (first..self.ledger.len()).collect()));
        self.end = header.next_offset();
    }

    fn placed(&self, batch: &[u8]) -> BatchHeader {
        BatchHeader {
            base_offset: self.end,
            partition_leader_epoch: self.epoch(),
            ..BatchHeader::parse(batch).unwrap()
        }
    }

    fn encode(&self, mut header: BatchHeader, records: Vec<usize>) -> Stored {
        let mut payload = Vec::new();
        for index in &records {
            let Written { offset, timestamp_ms, size, .. } = self.ledger[*index];
            let value = [&index.to_be_bytes()[..], &vec![b'x'; size]].concat();
            let (offset_delta, timestamp_delta) = (offset - header.base_offset, timestamp_ms - header.base_timestamp);
            write_record(&mut payload, offset_delta as i32, timestamp_delta, None, Some(&value), std::iter::empty());
        }
        header.records_count = records.len() as i32;
        header.max_timestamp = records.iter().map(|index| self.ledger[*index].timestamp_ms).max().unwrap_or(-1);
        let bytes = builder::sealed(header, &header.compression().unwrap().compress(&payload, Some(1)).unwrap());
        Stored { header, bytes, records }
    }

    /// Ends the open transaction with this index.
    pub fn end_transaction(&mut self, at: usize, result: TransactionResult) {
        let (producer, first) = self.open.remove(at);
        if result == TransactionResult::Abort {
            self.aborted.push((producer, first..self.end + 1));
            let own =
                self.batches.iter().filter(|it| it.header.producer_id == producer && it.header.base_offset >= first);
            own.flat_map(|batch| &batch.records).for_each(|index| self.ledger[*index].is_aborted = true);
        }
        let marker = EndTransactionMarker { result, coordinator_epoch: 0 }.batch(producer, 0, 0);
        let header = self.placed(&marker);
        let bytes = builder::sealed(header, &marker[tidemark_record::HEADER_LEN..]);
        self.batches.push(Stored { header, bytes, records: Vec::new() });
        (self.end, self.backed_up) = (self.end + 1, self.end + 1);
    }

    /// Declares a gap as the mirror does. The caller appends after it, unless markers have filled it.
    pub fn begin_gap(&mut self, len: i64, timestamp_ms: i64) {
        let gap = self.end..self.end + len.max(self.open.len() as i64);
        let lost =
            gap.clone().map(|offset| Written { offset, timestamp_ms, size: 0, fate: Fate::InGap, is_aborted: false });
        self.ledger.extend(lost);
        while !self.open.is_empty() {
            self.end_transaction(0, TransactionResult::Abort);
        }
        (self.end, self.backed_up) = (gap.end, gap.end);
        self.gaps.push(gap);
    }

    /// Removes records below the last stable offset, and the batches that become empty.
    pub fn compact(&mut self, mut is_removed: impl FnMut() -> bool) {
        let stable = self.visible_end(true);
        for mut batch in std::mem::take(&mut self.batches) {
            if !batch.header.is_control() && batch.header.next_offset() <= stable {
                let (removed, kept): (Vec<usize>, Vec<usize>) = batch.records.iter().partition(|_| is_removed());
                removed.iter().for_each(|index| self.ledger[*index].fate = Fate::Compacted);
                match kept.len() {
                    0 => continue,
                    _ if removed.is_empty() => {}
                    _ => batch = self.encode(batch.header, kept),
                }
            }
            self.batches.push(batch);
        }
        self.backed_up = self.end;
    }

    pub fn delete_below(&mut self, offset: i64) {
        self.start = self.start.max(offset);
        self.backed_up = self.backed_up.max(self.start);
        self.batches.retain(|batch| batch.header.next_offset() > self.start);
    }

    /// Drops up to `count` last batches that have no transactions.
    pub fn restore(&mut self, count: usize) {
        let is_lost = |last: &mut Stored| !last.header.has_producer_id() && last.header.base_offset >= self.backed_up;
        for batch in std::iter::from_fn(|| self.batches.pop_if(is_lost)).take(count) {
            batch.records.iter().for_each(|index| self.ledger[*index].fate = Fate::Truncated);
            self.end = batch.header.base_offset;
        }
        self.elect(self.leader);
    }

    pub fn elect(&mut self, leader: i32) {
        let (epoch, end) = (self.epoch() + 1, self.end);
        self.epochs.retain(|(_, first)| *first < end);
        self.epochs.push((epoch, end));
        self.leader = leader;
    }

    /// Returns the largest epoch up to this one, and where it ends.
    pub fn end_of_epoch(&self, epoch: i32) -> (i32, i64) {
        let next = self.epochs.partition_point(|(other, _)| *other <= epoch);
        let found = next.checked_sub(1).map_or(epoch, |at| self.epochs[at].0);
        (found, self.epochs.get(next).map_or(self.end, |(_, first)| *first))
    }
}

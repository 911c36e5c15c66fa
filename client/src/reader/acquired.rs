//! Picks the records that a share group has acquired out of their batches.

use bytes::Bytes;
use tidemark_record::BatchHeader;
use tidemark_wire::share::{AcquiredRange, FetchedPartition};

use super::{STREAMED_BATCH_BYTES_MAX, decode::BatchRecords, fetched::next_batch};
use crate::{Header, Record};

/// What the acquired offsets of one partition turned out to be. Ranges are pairs of the first and the last offset.
#[derive(Debug, Default)]
pub(crate) struct AcquiredRecords {
    /// The records with their delivery counts.
    pub records: Vec<(Record, i16)>,
    /// Offsets without a record.
    pub gaps: Vec<(i64, i64)>,
    /// Offsets in a batch that cannot be decoded.
    pub damaged: Vec<(i64, i64)>,
    /// Offsets for which no memory was left.
    pub unread: Vec<(i64, i64)>,
}

/// The acquired offsets that have not been passed yet, the lowest last.
struct Remaining(Vec<AcquiredRange>);

impl Remaining {
    /// Moves the offsets below `end` into a list.
    fn pass(&mut self, end: i64, list: &mut Vec<(i64, i64)>) {
        while let Some(range) = self.0.last_mut().filter(|range| range.first_offset < end) {
            list.push((range.first_offset, range.last_offset.min(end - 1)));
            range.first_offset = end;
            self.0.pop_if(|range| range.last_offset < end);
        }
    }

    /// Passes an offset if it is the next one, and returns its delivery count.
    fn take(&mut self, offset: i64) -> Option<i16> {
        let range = self.0.last_mut().filter(|range| range.first_offset == offset)?;
        let count = range.delivery_count;
        range.first_offset = offset.saturating_add(1);
        self.0.pop_if(|range| range.last_offset <= offset);
        Some(count)
    }
}

impl AcquiredRecords {
    /// Decodes records while `bytes_left` is above 0, and subtracts their size.
    pub fn decode(topic: &str, fetched: FetchedPartition, bytes_left: &mut usize) -> Self {
        let FetchedPartition { partition, mut records, mut acquired, .. } = fetched;
        acquired.reverse();
        let (mut found, mut remaining) = (Self::default(), Remaining(acquired));
        while !records.is_empty() && !remaining.0.is_empty() && *bytes_left > 0 {
            let header = BatchHeader::parse(&records).ok().filter(|header| header.size_in_bytes() <= records.len());
            if let Err(cause) = found.decode_batch(&mut records, &mut remaining, bytes_left) {
                tracing::warn!(
                    topic,
                    partition,
                    offset = header.map(|header| header.base_offset),
                    cause,
                    "a batch is damaged, so the attempts of its records fail"
                );
                remaining.pass(header.map_or(i64::MAX, |header| header.next_offset()), &mut found.damaged);
                if header.is_none() {
                    break;
                }
            }
        }
        remaining.pass(i64::MAX, if *bytes_left > 0 { &mut found.gaps } else { &mut found.unread });
        found
    }

    fn decode_batch(
        &mut self,
        records: &mut Bytes,
        remaining: &mut Remaining,
        bytes_left: &mut usize,
    ) -> Result<(), String> {
        let batch = next_batch(records)?;
        let mut records = BatchRecords::new(&batch, STREAMED_BATCH_BYTES_MAX)?;
        while !batch.header.is_control()
            && !remaining.0.is_empty()
            && *bytes_left > 0
            && let Some(upcoming) = records.peek()?
        {
            remaining.pass(upcoming.offset, &mut self.gaps);
            if remaining.0.last().is_none_or(|range| range.first_offset != upcoming.offset) {
                records.skip(&upcoming)?;
                continue;
            }
            let record = records.take(&upcoming, |bytes| bytes)?;
            *bytes_left =
                bytes_left.saturating_sub(upcoming.bytes() + size_of::<Header>() * (1 + record.headers.len()));
            self.records.extend(remaining.take(upcoming.offset).map(|count| (record, count)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use super::*;

    #[test]
    fn every_acquired_offset_lands_in_one_list() {
        let batch = |base_offset| {
            let mut builder = BatchBuilder::new().base_offset(base_offset);
            (0..3).for_each(|_| builder.append_plain(1, None, Some(&[7; 1000])));
            builder.build().unwrap().to_vec()
        };
        let mut damaged = batch(5);
        damaged[100] ^= 1;
        let range =
            |first_offset, last_offset, delivery_count| AcquiredRange { first_offset, last_offset, delivery_count };
        let (records, acquired) =
            ([batch(0), damaged, batch(10)].concat().into(), vec![range(1, 1, 3), range(6, 12, 1)]);
        let found =
            AcquiredRecords::decode("t", FetchedPartition { records, acquired, ..Default::default() }, &mut 1500);
        assert_eq!(
            found.records.iter().map(|(record, count)| (record.offset, *count)).collect::<Vec<_>>(),
            [(1, 3), (10, 1)]
        );
        assert_eq!([found.damaged, found.gaps, found.unread], [[(6, 7)], [(8, 9)], [(11, 12)]]);
    }
}

//! Turns fetched batches into batches that a broker accepts from a producer.
//!
//! A batch is forwarded as it is unless Kafka would reject or misread it: compaction left holes in it, it carries the
//! broker's time, it begins before the position, or it exceeds the target's size limit. A backlog of small batches is
//! merged, because a produce request carries only one batch per partition.

use std::error::Error;

use tidemark_client::{Batch, Compression};
use tidemark_record::{BatchBuilder, BatchHeader, Records, TimestampType, builder, compression::INFLATED_BYTES_MAX};

use super::offset_map::Span;
use crate::fingerprint::Fingerprint;

/// The size of a rebuilt batch before compression.
const REBUILT_BYTES: usize = 256 << 10;
/// Small batches are merged when one fetch returns more than this many for a partition.
const BACKLOG_BATCHES: usize = 16;
const SMALL_BYTES: usize = 32 << 10;
/// Compressed batches are merged only when they are so small that the request costs more than the codec.
const SMALL_COMPRESSED_BYTES: usize = 4 << 10;
/// Upper bounds for the length fields and deltas of a record, and of each of its headers.
const RECORD_OVERHEAD: usize = 36;
const HEADER_OVERHEAD: usize = 10;

/// A batch for the target.
#[derive(Debug, Clone)]
pub(crate) struct OutgoingBatch {
    pub batch: Batch,
    /// The source offsets of its records. The target offsets count from the start of the batch.
    pub spans: Vec<Span>,
    pub origin: Origin,
}

/// The source's batch that has the last record of an outgoing one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    pub epoch: i32,
    pub fingerprint: Fingerprint,
}

impl Origin {
    fn of(header: &BatchHeader) -> Self {
        Self { epoch: header.partition_leader_epoch, fingerprint: Fingerprint::of(header) }
    }
}

/// Prepares the records from the offset `from` on. No batch exceeds `bytes_max` unless a single record does.
pub(crate) fn prepare(fetched: &[Batch], from: i64, bytes_max: usize) -> Result<Vec<OutgoingBatch>, Box<dyn Error>> {
    let mut output = Output::new(bytes_max);
    for batch in fetched.iter().filter(|batch| batch.header.records_count > 0) {
        let header = &batch.header;
        let small = if header.compression() == Some(Compression::None) { SMALL_BYTES } else { SMALL_COMPRESSED_BYTES };
        let is_merged = fetched.len() > BACKLOG_BATCHES && batch.bytes.len() < small;
        if is_producible(header) && header.base_offset >= from && batch.bytes.len() <= bytes_max && !is_merged {
            output.flush()?;
            let spans = vec![Span { source: header.base_offset, target: 0, count: header.records_count.into() }];
            output.batches.push(OutgoingBatch { batch: batch.clone(), spans, origin: Origin::of(header) });
            continue;
        }
        let payload = builder::inflated(header, &batch.bytes, INFLATED_BYTES_MAX)?;
        for record in Records::new(&payload, header.records_count) {
            let record = record?;
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            if offset >= from {
                let timestamp_ms = match header.attributes.timestamp_type() {
                    TimestampType::LogAppend => header.max_timestamp,
                    TimestampType::Create => header.base_timestamp.saturating_add(record.timestamp_delta),
                };
                let headers = record.headers().map(|header| (header.name, header.value)).collect();
                output.append(header, (offset, timestamp_ms), (record.key, record.value, headers))?;
            }
        }
    }
    output.finish()
}

/// Finishes a batch.
pub(crate) fn build(builder: BatchBuilder) -> Result<Batch, Box<dyn Error>> {
    let bytes = builder.build()?;
    Ok(Batch { header: BatchHeader::parse(&bytes)?, bytes })
}

fn is_producible(header: &BatchHeader) -> bool {
    header.last_offset_delta == header.records_count - 1
        && header.attributes.timestamp_type() == TimestampType::Create
        && !header.attributes.has_delete_horizon()
}

/// Returns the size before compression for a target with this limit. Compression enlarges random data slightly.
pub(crate) fn rebuilt_bytes_max(bytes_max: usize) -> usize {
    (bytes_max - bytes_max / 8).min(REBUILT_BYTES)
}

/// Returns an upper bound for the size of a record in a batch.
pub(crate) fn record_bytes<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    RECORD_OVERHEAD
        + len(key)
        + len(value)
        + headers.map(|(name, value)| HEADER_OVERHEAD + name.len() + len(value)).sum::<usize>()
}

/// The key, the value and the headers of a record.
type Content<'a> = (Option<&'a [u8]>, Option<&'a [u8]>, Vec<(&'a [u8], Option<&'a [u8]>)>);

/// The finished batches, and the batch that is being rebuilt.
#[derive(Default)]
pub(super) struct Output {
    batches: Vec<OutgoingBatch>,
    bytes_max: usize,
    builder: BatchBuilder,
    codec: Option<Compression>,
    spans: Vec<Span>,
    origin: Option<Origin>,
}

impl Output {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max: rebuilt_bytes_max(bytes_max), ..Self::default() }
    }

    /// Adds a record of the source's batch with this header, and returns about its size.
    pub fn append(
        &mut self,
        header: &BatchHeader,
        (offset, timestamp_ms): (i64, i64),
        (key, value, headers): Content<'_>,
    ) -> Result<usize, Box<dyn Error>> {
        let bytes = record_bytes(key, value, headers.iter().copied());
        if self.codec != header.compression() || self.builder.size_in_bytes() + bytes > self.bytes_max {
            self.flush()?;
        }
        (self.codec, self.origin) = (header.compression(), Some(Origin::of(header)));
        Span { source: offset, target: self.builder.records_count().into(), count: 1 }.append_to(&mut self.spans);
        self.builder.append(timestamp_ms, key, value, headers.into_iter());
        Ok(bytes)
    }

    pub fn finish(mut self) -> Result<Vec<OutgoingBatch>, Box<dyn Error>> {
        self.flush().map(|()| self.batches)
    }

    fn flush(&mut self) -> Result<(), Box<dyn Error>> {
        if let Some(origin) = self.origin.take() {
            let builder = std::mem::take(&mut self.builder).compression(self.codec.unwrap_or(Compression::None), None);
            let spans = std::mem::take(&mut self.spans);
            self.batches.push(OutgoingBatch { batch: build(builder)?, spans, origin });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::{HEADER_LEN, record::write_record};

    use super::*;

    fn batch(base_offset: i64, codec: Compression, records: usize) -> Batch {
        let mut builder = BatchBuilder::new().base_offset(base_offset).compression(codec, None);
        (0..records).for_each(|_| builder.append_plain(1000, None, Some(&[7; 100])));
        build(builder).unwrap()
    }

    fn parsed(bytes: bytes::Bytes) -> Batch {
        Batch { header: BatchHeader::parse(&bytes).unwrap(), bytes }
    }

    #[test]
    fn an_ordinary_batch_is_not_decompressed() {
        let opaque = [parsed(builder::sealed(batch(5, Compression::Zstd, 3).header, b"not zstd"))];
        assert_eq!(prepare(&opaque, 5, 1000).unwrap()[0].batch.bytes, opaque[0].bytes);
        assert!(prepare(&opaque, 6, 1000).is_err());
    }

    #[test]
    fn a_compacted_batch_is_renumbered_and_keeps_its_source_offsets() {
        let mut payload = Vec::new();
        for delta in [1, 2, 7] {
            write_record(&mut payload, delta, 0, Some(b"k"), None, std::iter::empty());
        }
        let header = BatchHeader { last_offset_delta: 9, ..batch(100, Compression::None, 3).header };
        let output = prepare(&[parsed(builder::sealed(header, &payload))], 0, 1000).unwrap().remove(0);
        assert_eq!(Records::new(&output.batch.bytes[HEADER_LEN..], 3).check_dense(), Ok(()));
        assert_eq!(
            output.spans,
            [Span { source: 101, target: 0, count: 2 }, Span { source: 107, target: 2, count: 1 }]
        );
    }

    #[test]
    fn the_brokers_time_becomes_the_records_time() {
        let stamped = parsed(builder::with_log_append_time(&batch(0, Compression::Lz4, 2).bytes, 77).unwrap());
        let header = prepare(&[stamped], 0, 1000).unwrap()[0].batch.header;
        assert!(is_producible(&header));
        assert_eq!((header.base_timestamp, header.compression()), (77, Some(Compression::Lz4)));
    }

    #[test]
    fn large_batches_are_split_and_a_backlog_of_small_ones_is_merged() {
        let split = prepare(&[batch(0, Compression::None, 50)], 10, 1000).unwrap();
        assert!(split.iter().all(|part| part.batch.bytes.len() <= 1000));
        assert_eq!(split.iter().map(|part| part.batch.header.records_count).sum::<i32>(), 40);
        let small: Vec<_> = (0..100).map(|offset| batch(offset, Compression::None, 1)).collect();
        assert_eq!(prepare(&small, 0, 1 << 20).unwrap()[0].spans, [Span { source: 0, target: 0, count: 100 }]);
    }
}

//! Turns a stored batch into records, one at a time. `tidemark_record::decoder` decompresses them.

use bytes::Bytes;
use tidemark_record::{BatchDecoder, BatchHeader, RecordHead, Records, TimestampType, inflate::INFLATED_BYTES_MAX};

use super::Batch;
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
            timestamp_ms: match self.header.attributes.timestamp_type() {
                TimestampType::LogAppend => self.header.max_timestamp,
                TimestampType::Create => self.header.base_timestamp.saturating_add(head.timestamp_delta),
            },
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
        if record.headers().nth(INFLATED_BYTES_MAX / size_of::<Header>()).is_some() {
            return Err(format!("the record at offset {offset} has too many headers"));
        }
        let owned = |part: &[u8]| bytes.slice_ref(part);
        let headers =
            record.headers().map(|header| Header { name: owned(header.name), value: header.value.map(owned) });
        let (key, value) = (record.key.map(owned), record.value.map(owned));
        Ok(Record { offset, timestamp_ms, key, value, headers: headers.collect() })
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

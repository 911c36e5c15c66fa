//! The marker that ends a transaction in a log: a control batch with one record (Kafka's `EndTransactionMarker`,
//! KIP-98).
//!
//! ```text
//! key: version i16 = 0, type i16 (0 abort, 1 commit)      value: version i16 = 0, coordinator epoch i32
//! ```

use bytes::Bytes;

use crate::{
    FieldReader,
    batch::{Attributes, BatchHeader, HEADER_LEN},
    builder::{CONTROL, TRANSACTIONAL, sealed},
    compression::Compression,
    record::{Record, Records, write_record},
};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 0;

/// How a transaction ended; the numbers are those of control record types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i16)]
pub enum TransactionResult {
    /// The transaction was aborted.
    Abort = 0,
    /// The transaction was committed.
    Commit = 1,
}

/// The end of one producer's transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTransactionMarker {
    /// The result of the transaction.
    pub result: TransactionResult,
    /// The epoch of the coordinator that wrote the marker. A higher epoch fences lower ones.
    pub coordinator_epoch: i32,
}

impl EndTransactionMarker {
    /// Encodes the marker as a control batch.
    pub fn batch(self, producer_id: i64, producer_epoch: i16, timestamp_ms: i64) -> Bytes {
        let key = [KEY_VERSION.to_be_bytes(), (self.result as i16).to_be_bytes()].concat();
        let value = [&VALUE_VERSION.to_be_bytes()[..], &self.coordinator_epoch.to_be_bytes()].concat();
        let mut record = Vec::new();
        write_record(&mut record, 0, 0, Some(&key), Some(&value), std::iter::empty());
        let header = BatchHeader {
            attributes: Attributes(TRANSACTIONAL | CONTROL),
            last_offset_delta: 0,
            base_timestamp: timestamp_ms,
            max_timestamp: timestamp_ms,
            producer_id,
            producer_epoch,
            records_count: 1,
            ..BatchHeader::EMPTY
        };
        sealed(header, &record)
    }

    /// Decodes a batch as a marker. Returns `None` for other batches, and for a marker that compaction has emptied.
    pub fn of(header: &BatchHeader, whole: &[u8]) -> Option<Self> {
        let may_be = header.is_control() && header.has_producer_id() && header.compression() == Some(Compression::None);
        if !may_be {
            return None;
        }
        Self::of_record(&Records::new(whole.get(HEADER_LEN..)?, header.records_count).next()?.ok()?)
    }

    /// Decodes a control record as a marker.
    pub fn of_record(record: &Record<'_>) -> Option<Self> {
        let (mut key, mut value) = (FieldReader::new(record.key?), FieldReader::new(record.value?));
        let (version, kind) = (key.be::<i16>()?, key.be::<i16>()?);
        let (value_version, coordinator_epoch) = (value.be::<i16>()?, value.be()?);
        let result = match kind {
            0 => TransactionResult::Abort,
            1 => TransactionResult::Commit,
            _ => return None,
        };
        // Later versions may only append fields.
        (version >= 0 && value_version >= 0).then_some(Self { result, coordinator_epoch })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, batch};

    #[test]
    fn markers_round_trip_in_kafkas_format() {
        for result in [TransactionResult::Abort, TransactionResult::Commit] {
            let marker = EndTransactionMarker { result, coordinator_epoch: 0x0102_0304 };
            let bytes = marker.batch(7, 3, 1_700_000_000_000);
            let header = batch::verify(&bytes).unwrap();
            assert!(header.is_control() && header.attributes.is_transactional());
            assert_eq!((header.base_sequence, header.records_count, header.next_offset()), (-1, 1, 1));
            assert_eq!(EndTransactionMarker::of(&header, &bytes), Some(marker));
            // length 16, no attributes, no deltas, key of 4, value of 6, no headers
            let record = [32, 0, 0, 0, 8, 0, 0, 0, result as u8, 12, 0, 0, 1, 2, 3, 4, 0];
            assert_eq!(bytes[HEADER_LEN..], record);
        }
    }

    #[test]
    fn nothing_else_is_a_marker() {
        let marker = EndTransactionMarker { result: TransactionResult::Commit, coordinator_epoch: 1 };
        let whole = marker.batch(7, 3, 0);
        let header = batch::verify(&whole).unwrap();
        for len in 0..whole.len() {
            assert_eq!(EndTransactionMarker::of(&header, &whole[..len]), None, "cut at {len}");
        }
        let emptied = BatchHeader { records_count: 0, ..header };
        assert_eq!(EndTransactionMarker::of(&emptied, &whole), None);
        let internal = BatchHeader { last_offset_delta: -1, ..header };
        assert_eq!(EndTransactionMarker::of(&internal, &whole), None);
        for (key, value) in [(&[0, 0, 0, 2][..], &[0; 6][..]), (&[0xff, 0, 0, 1], &[0; 6]), (&[0, 0, 0], &[0; 6])] {
            let mut builder = BatchBuilder::new().producer(7, 3, -1).transactional().control();
            builder.append_plain(0, Some(key), Some(value));
            let whole = builder.build().unwrap();
            assert_eq!(EndTransactionMarker::of(&batch::verify(&whole).unwrap(), &whole), None, "{key:?}");
        }
    }
}

//! Abort markers that the mirror writes itself, where the source's markers are lost or will never be copied.

use bytes::Bytes;
use tidemark_client::admin::ProducerState;
use tidemark_record::{BatchHeader, EndTransactionMarker, HEADER_LEN, TransactionResult, builder};

/// Builds the marker that aborts a producer's transaction at `offset`, and leaves the producer its epoch.
pub(super) fn abort(producer: &ProducerState, offset: i64) -> Bytes {
    abort_marker(producer, i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX), offset)
}

/// Builds the marker that aborts a producer's transaction at `offset`.
pub(crate) fn abort_marker(producer: &ProducerState, epoch: i16, offset: i64) -> Bytes {
    let marker = EndTransactionMarker {
        result: TransactionResult::Abort,
        coordinator_epoch: producer.coordinator_epoch.unwrap_or(0),
    };
    let batch = marker.batch(producer.producer_id, epoch, producer.last_timestamp_ms.max(0));
    let records = batch.get(HEADER_LEN..).unwrap_or_default();
    let header = BatchHeader::parse(&batch).map(|header| BatchHeader { base_offset: offset, ..header });
    header.map_or_else(|_| batch.clone(), |header| builder::sealed(header, records))
}

#[cfg(test)]
mod tests {
    use tidemark_record::batch;

    use super::*;

    #[test]
    fn a_marker_is_valid_and_has_its_offset() {
        let producer = ProducerState {
            producer_id: 7,
            producer_epoch: 3,
            last_sequence: 5,
            last_timestamp_ms: 1000,
            coordinator_epoch: Some(2),
            transaction_start: Some(4),
        };
        let bytes = abort_marker(&producer, -1, 99);
        let header = batch::verify(&bytes).unwrap();
        assert_eq!((header.base_offset, header.producer_id, header.producer_epoch), (99, 7, -1));
        let decoded = EndTransactionMarker::of(&header, &bytes).unwrap();
        assert_eq!((decoded.result, decoded.coordinator_epoch), (TransactionResult::Abort, 2));
    }
}

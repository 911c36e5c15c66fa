//! Tidemark's own requests for appends that the partition's leader checks first. The HTTP bridge sends them. Brokers
//! advertise them in the same way as the requests of [`mirror`](super::mirror).

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use tidemark_record::dedup::{Position, Verdict};
use uuid::Uuid;

use super::own_message::{exchanges, fields};

fields! {
    /// Appends one batch if the partition ends at the expected offset. The response is sent after the commit.
    ConditionalAppendRequest {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The offset that the first record must get.
        expected_end: i64,
        /// One uncompressed batch without a producer id.
        records: Bytes,
    }

    /// The outcome of a conditional append.
    ConditionalAppendResponse {
        /// How long the client must wait before its next request, because it has exceeded a quota.
        throttle_time_ms: i32,
        /// Kafka's error code. OFFSET_OUT_OF_RANGE (1): the partition ends elsewhere. REQUEST_TIMED_OUT (7): the batch
        /// may be in the log. After any other error it is not.
        error_code: i16,
        /// The error's description.
        error_message: Option<String>,
        /// The offset after the batch, or the actual end of a partition that ends elsewhere.
        end_offset: i64,
    }

    /// Appends those records of a batch that the partition does not have yet. The response is sent after the commit.
    IdempotentAppendRequest {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// 1 if a producer's sequence numbers may have gaps in this partition, otherwise 0, or [`ONLY_FENCES`].
        allow_gaps: i8,
        /// One uncompressed batch without a producer id, with at most [`RECORDS_MAX`] records, each with a stamp.
        records: Bytes,
    }

    /// The outcome of an idempotent append.
    IdempotentAppendResponse {
        /// How long the client must wait before its next request, because it has exceeded a quota.
        throttle_time_ms: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error's description.
        error_message: Option<String>,
        /// One for each record, in order; empty after an error.
        verdicts: Vec<RecordVerdict>,
    }

    /// A [`Verdict`] on the wire.
    RecordVerdict {
        /// The variant.
        kind: i8,
        /// The variant's offset, epoch or sequence number, or -1.
        number: i64,
        /// The stored record's timestamp, or -1.
        timestamp_ms: i64,
    }

    /// Asks for the last numbered record of a producer in a partition.
    DescribeSequenceRequest {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The id in the producer's stamps.
        producer: Uuid,
    }

    /// The sequence in the stamp of that record.
    DescribeSequenceResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error's description.
        error_message: Option<String>,
        /// The producer's epoch, or -1 if the partition does not know the producer.
        epoch: i64,
        /// The sequence number.
        number: i64,
        /// The number at which the producer can safely resume.
        resume_at: i64,
    }

    /// Asks a broker whether it would accept a write to each partition that it leads.
    DescribeReadinessRequest {
        /// The `acks` of that write.
        acks: i16,
    }

    /// The response names no topic, because the request needs no permission.
    DescribeReadinessResponse {
        /// The error that a write would get, or 0.
        error_code: i16,
    }
}

exchanges! {
    30010 "ConditionalAppend": ConditionalAppendRequest => ConditionalAppendResponse, throttle_time_ms;
    30011 "IdempotentAppend": IdempotentAppendRequest => IdempotentAppendResponse, throttle_time_ms;
    30012 "DescribeSequence": DescribeSequenceRequest => DescribeSequenceResponse;
    30013 "DescribeReadiness": DescribeReadinessRequest => DescribeReadinessResponse;
}

/// As `allow_gaps`, this allows gaps, and says that no retry and no write of an earlier epoch is late by more than seconds.
/// Older brokers take it for 1.
pub const ONLY_FENCES: i8 = 2;

/// The maximum number of records in an [`IdempotentAppendRequest`].
pub const RECORDS_MAX: usize = 10_000;

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 4] = [
    (ConditionalAppendRequest::KEY, 0, 0),
    (IdempotentAppendRequest::KEY, 0, 0),
    (DescribeSequenceRequest::KEY, 0, 0),
    (DescribeReadinessRequest::KEY, 0, 0),
];

impl From<Verdict> for RecordVerdict {
    fn from(verdict: Verdict) -> Self {
        let (kind, number, timestamp_ms) = match verdict {
            Verdict::Written(position) => (0, position.offset, position.timestamp_ms),
            Verdict::Duplicate(Some(position)) => (1, position.offset, position.timestamp_ms),
            Verdict::Duplicate(None) => (1, -1, -1),
            Verdict::Mismatch => (2, -1, -1),
            Verdict::InProgress => (3, -1, -1),
            Verdict::StaleEpoch(epoch) => (4, epoch, -1),
            Verdict::Gap => (5, -1, -1),
            Verdict::Skipped(last) => (6, last, -1),
            Verdict::Aborted => (7, -1, -1),
        };
        Self { kind, number, timestamp_ms }
    }
}

impl RecordVerdict {
    /// Returns `None` for an unknown kind.
    pub fn verdict(&self) -> Option<Verdict> {
        let position = Position { offset: self.number, timestamp_ms: self.timestamp_ms };
        Some(match self.kind {
            0 => Verdict::Written(position),
            1 => Verdict::Duplicate((position.offset >= 0).then_some(position)),
            2 => Verdict::Mismatch,
            3 => Verdict::InProgress,
            4 => Verdict::StaleEpoch(self.number),
            5 => Verdict::Gap,
            6 => Verdict::Skipped(self.number),
            7 => Verdict::Aborted,
            _ => return None,
        })
    }
}

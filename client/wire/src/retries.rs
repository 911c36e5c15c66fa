//! Tidemark's own requests with which the HTTP bridge finds earlier attempts of a write, and warns its sender. Each needs
//! the permission to write the topic, and none changes the log. [`append`](super::append) has the writes themselves.

use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::{
    append::RecordVerdict,
    own_message::{exchanges, fields},
};

fields! {
    /// Asks whether a partition has the records with these stamps.
    CompareStampsRequest {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// At most [`RECORDS_MAX`](super::append::RECORDS_MAX) stamps.
        stamps: Vec<EncodedStamp>,
    }

    /// A stamp on the wire.
    EncodedStamp {
        /// The value of the stamp's record header.
        text: String,
    }

    /// The result of the comparison.
    CompareStampsResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error's description.
        error_message: Option<String>,
        /// One for each stamp, in order; empty after an error. The kind is [`ABSENT`] if there is no such record.
        verdicts: Vec<RecordVerdict>,
    }

    /// Tells the leader of a partition that a producer has used numbers for invalid records. The leader keeps this in
    /// memory only.
    SkipSequenceRequest {
        /// The topic.
        topic: String,
        /// A partition that has a record of the producer's epoch.
        partition: i32,
        /// The id in the producer's stamps.
        producer: Uuid,
        /// The producer's epoch.
        epoch: i64,
        /// The producer's next number.
        next: i64,
    }

    /// The outcome of a skip.
    SkipSequenceResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The error's description.
        error_message: Option<String>,
    }

    /// Asks the leader of a partition how long a topic keeps records. Most writers lack the permission for DescribeConfigs.
    DescribeRetentionRequest {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    }

    /// The retention of a topic.
    DescribeRetentionResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The topic's `retention.ms`, or -1 if it deletes no records by their age.
        retention_ms: i64,
    }
}

exchanges! {
    30040 "CompareStamps": CompareStampsRequest => CompareStampsResponse;
    30041 "SkipSequence": SkipSequenceRequest => SkipSequenceResponse;
    30042 "DescribeRetention": DescribeRetentionRequest => DescribeRetentionResponse;
}

/// The verdict for a stamp whose record is not in the partition.
pub const ABSENT: RecordVerdict = RecordVerdict { kind: -1, number: -1, timestamp_ms: -1 };

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 3] =
    [(CompareStampsRequest::KEY, 0, 0), (SkipSequenceRequest::KEY, 0, 0), (DescribeRetentionRequest::KEY, 0, 0)];

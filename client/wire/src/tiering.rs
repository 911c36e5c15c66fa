//! Tidemark's own requests for tiered topics.
//!
//! ```text
//! ExportSlices   returns rows of a manifest for a recovery point (the partition's leader)
//! RestoreSlices  installs them during a restore (the partition's leader)
//! ```

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::own_message::{exchanges, fields};

/// The largest number of rows in one message.
pub const ROWS_MAX: usize = 4096;

fields! {
    /// Asks for the committed slices that end above an offset and above the log start offset.
    ExportSlicesRequest {
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// The offset.
        from_offset: i64,
    }

    /// The response to ExportSlices.
    ExportSlicesResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The first [`ROWS_MAX`] rows, as [`crate::slice::Slice::encode_all`] writes them.
        rows: Bytes,
    }

    /// Adds slices to a partition that is being restored, before its first batch. Rows that it has are ignored.
    RestoreSlicesRequest {
        /// The id of the backup.
        backup_id: Uuid,
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// At most [`ROWS_MAX`] consecutive rows.
        rows: Bytes,
    }

    /// The response to RestoreSlices.
    RestoreSlicesResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
    }
}

exchanges! {
    30160 "ExportSlices": ExportSlicesRequest => ExportSlicesResponse;
    30161 "RestoreSlices": RestoreSlicesRequest => RestoreSlicesResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 2] = [(ExportSlicesRequest::KEY, 0, 0), (RestoreSlicesRequest::KEY, 0, 0)];

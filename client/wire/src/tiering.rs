//! Tidemark's own requests for tiered topics. DescribeStore needs Describe on the cluster, and the others need Alter.
//!
//! ```text
//! ExportSlices   returns rows of a manifest for a recovery point (the partition's leader)
//! RestoreSlices  installs them during a restore (the partition's leader)
//! AlterStore     changes which objects the cluster owns (controller)
//! DescribeStore  returns what a broker has uploaded, and what waits (each broker)
//! ```

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::own_message::{exchanges, fields};

/// The largest number of rows in one message.
pub const ROWS_MAX: usize = 4096;

/// Records a broker's data directory. The cluster leaves its generation if that has changed its identity.
pub const REGISTER: i8 = 0;
/// Leaves a generation that another cluster uses too.
pub const LEAVE: i8 = 1;
/// Takes over the objects of the earlier generations, unless one of their clusters seems to be running.
pub const ADOPT: i8 = 2;
/// Takes them over without that check.
pub const ADOPT_UNCHECKED: i8 = 3;

fields! {
    /// Changes which objects the cluster owns.
    AlterStoreRequest {
        /// [`REGISTER`], [`LEAVE`], [`ADOPT`] or [`ADOPT_UNCHECKED`].
        action: i8,
        /// The generation that a broker has seen. Its request has no effect in any other.
        generation: i64,
        /// The id of its data directory.
        directory_id: Uuid,
        /// What tells that directory from a copy of it.
        identity: String,
    }

    /// The response to AlterStore.
    AlterStoreResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
    }

    /// Asks a broker about its store.
    DescribeStoreRequest {
        /// The id of the broker that the client means to ask.
        broker_id: i32,
    }

    /// The response to DescribeStore.
    DescribeStoreResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The URL, or nothing if the broker has no store.
        url: String,
        /// The cluster's generation, or 0 before it has one.
        generation: i64,
        /// The generations whose objects the cluster reads, but does not delete.
        earlier_generations: Vec<i64>,
        /// The tiered topics of which this broker leads partitions.
        topics: Vec<TieredTopic>,
        /// The size of the cache.
        cache_bytes: i64,
        /// When this broker has last brought the recovery points up to date, in milliseconds since 1970, or 0.
        point_ms: i64,
        /// What does not work, in sentences.
        problems: Vec<String>,
    }

    /// The sums over those partitions of a topic that one broker leads.
    TieredTopic {
        /// The name.
        name: String,
        /// The size of the slices above the log start offset.
        stored_bytes: i64,
        /// The size of the segments.
        local_bytes: i64,
        /// The size of the records that no slice has.
        waiting_bytes: i64,
    }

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
    30162 "AlterStore": AlterStoreRequest => AlterStoreResponse;
    30163 "DescribeStore": DescribeStoreRequest => DescribeStoreResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 4] = [
    (AlterStoreRequest::KEY, 0, 0),
    (DescribeStoreRequest::KEY, 0, 0),
    (ExportSlicesRequest::KEY, 0, 0),
    (RestoreSlicesRequest::KEY, 0, 0),
];

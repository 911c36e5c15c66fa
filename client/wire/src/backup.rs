//! Tidemark's own requests for backups. All need Alter on the cluster.
//!
//! ```text
//! PauseCommits    holds back the commits of transactions while a backup notes the ends of the partitions (each broker)
//! ExportMetadata  returns the whole metadata, including its secrets (controller)
//! AlterRestore    begins, finishes or confirms a restore (controller)
//! RestoreAppend   appends batches at their own offsets during a restore (the partition's leader)
//! ```

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::own_message::{exchanges, fields};

/// Creates the topics in a new cluster, and closes them to clients.
pub const BEGIN: i8 = 0;
/// Adds users, ACLs, quotas and routes, and opens the topics. Retention stays paused.
pub const FINISH: i8 = 1;
/// Resumes retention.
pub const CONFIRM: i8 = 2;

fields! {
    /// Begins, extends or ends a pause.
    PauseCommitsRequest {
        /// The caller's random number for this pause.
        pause_id: i64,
        /// How much longer the pause lasts, up to 10 seconds. With 0 it ends.
        duration_ms: i32,
    }

    /// The response to PauseCommits.
    PauseCommitsResponse {
        /// Kafka's error code.
        error_code: i16,
        /// Whether this pause was in force when the request arrived.
        was_paused: bool,
        /// The partitions of `__transaction_state` that this broker leads, and in which no commit is under way.
        quiet_partitions: Vec<i32>,
    }

    /// Asks for the metadata.
    ExportMetadataRequest {
        /// How long the request may wait for a controller.
        timeout_ms: i32,
    }

    /// The response to ExportMetadata.
    ExportMetadataResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The cluster's id.
        cluster_id: String,
        /// The metadata records, which only a broker reads.
        metadata: Bytes,
        /// All topics.
        topics: Vec<ExportedTopic>,
    }

    /// What a backup must know about a topic.
    ExportedTopic {
        /// The name.
        name: String,
        /// The id.
        id: Uuid,
        /// The number of partitions.
        partitions: i32,
        /// Whether its records must stay off the disk.
        is_volatile: bool,
    }

    /// Takes one step of a restore. Each step can be repeated until the next is taken.
    AlterRestoreRequest {
        /// [`BEGIN`], [`FINISH`] or [`CONFIRM`].
        step: i8,
        /// The id of the backup.
        backup_id: Uuid,
        /// What ExportMetadata has returned.
        metadata: Bytes,
        /// The topics to create.
        topics: Vec<RestoredTopic>,
        /// The replicas of each partition, or 0 for as many as it had.
        replication_factor: i16,
    }

    /// A topic in a backup.
    RestoredTopic {
        /// The id.
        id: Uuid,
        /// The end offset of each partition.
        ends: Vec<i64>,
    }

    /// The response to AlterRestore.
    AlterRestoreResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// What differs from the backup, in sentences.
        notes: Vec<String>,
    }

    /// Appends to a partition that is being restored. Without batches, it asks for the committed end.
    RestoreAppendRequest {
        /// The id of the backup.
        backup_id: Uuid,
        /// The topic.
        topic_id: Uuid,
        /// The partition.
        partition: i32,
        /// The offset at which the log must end.
        expected_end: i64,
        /// Whole batches.
        records: Bytes,
        /// The log start offset in a partition's last request, which also aborts its open transactions. Otherwise -1.
        start_offset: i64,
    }

    /// The response to RestoreAppend.
    RestoreAppendResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The cause of an error.
        error_message: Option<String>,
        /// The committed end of the log. Nothing was appended if it did not end at `expected_end`.
        log_end_offset: i64,
    }
}

exchanges! {
    30100 "PauseCommits": PauseCommitsRequest => PauseCommitsResponse;
    30101 "ExportMetadata": ExportMetadataRequest => ExportMetadataResponse;
    30102 "AlterRestore": AlterRestoreRequest => AlterRestoreResponse;
    30103 "RestoreAppend": RestoreAppendRequest => RestoreAppendResponse;
}

/// Key, first and last version of each request.
pub const VERSIONS: [(i16, i16, i16); 4] = [
    (PauseCommitsRequest::KEY, 0, 0),
    (ExportMetadataRequest::KEY, 0, 0),
    (AlterRestoreRequest::KEY, 0, 0),
    (RestoreAppendRequest::KEY, 0, 0),
];

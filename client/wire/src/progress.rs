//! Tidemark's own requests that carry the progress of a group to another cluster. Both go to the group's coordinator.

use bytes::Bytes;
use kafka_protocol::protocol::Request;

use super::own_message::{exchanges, fields};

/// Replaces the states of a queue that has no members.
pub const REPLACE_QUEUE: i8 = 0;
/// Finishes in a queue whatever the given states have finished. Its workers lose their locks.
pub const ADVANCE_QUEUE: i8 = 1;
/// Raises the offsets of a consumer group. If one rises, its members are removed, so that they fetch the offsets again.
pub const ADVANCE_GROUP: i8 = 2;

fields! {
    /// The progress of a group in one partition.
    PartitionProgress {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The first unfinished offset.
        offset: i64,
        /// For a queue: an encoded [`StoredQueue`](crate::stored_queue::StoredQueue).
        state: Bytes,
    }
    /// Asks for the whole state of a queue. It needs Describe on the group and on its topics.
    ExportQueueRequest {
        /// The share group.
        group_id: String,
    }
    /// The response to ExportQueue.
    ExportQueueResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The partitions that have a state.
        partitions: Vec<PartitionProgress>,
    }
    /// Gives a group the progress that it has made elsewhere. It needs Read on the group and on the topics.
    ImportProgressRequest {
        /// The group, which is created if necessary.
        group_id: String,
        /// [`REPLACE_QUEUE`], [`ADVANCE_QUEUE`] or [`ADVANCE_GROUP`].
        action: i8,
        /// The partitions.
        partitions: Vec<PartitionProgress>,
    }
    /// The response to ImportProgress.
    ImportProgressResponse {
        /// Kafka's error code.
        error_code: i16,
        /// The number of members that were removed.
        removed_members: i32,
    }
}

exchanges! {
    30130 "ExportQueue" up to 1: ExportQueueRequest => ExportQueueResponse;
    30131 "ImportProgress" up to 1: ImportProgressRequest => ImportProgressResponse;
}

/// Key, first and last version of each request. The states of version 0 list no dead records.
pub const VERSIONS: [(i16, i16, i16); 2] = [(ExportQueueRequest::KEY, 0, 1), (ImportProgressRequest::KEY, 0, 1)];

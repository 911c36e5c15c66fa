//! The requests of share groups (KIP-932) whose newest version kafka-protocol lacks. [`crate::queue`] has Tidemark's own.

use bytes::Bytes;
use uuid::Uuid;

use crate::own_message::{exchanges, fields};

/// The offset has no record.
pub const GAP: i8 = 0;
/// The record is processed.
pub const ACCEPT: i8 = 1;
/// This attempt has failed, and the record may be delivered again.
pub const RELEASE: i8 = 2;
/// The record cannot be processed.
pub const REJECT: i8 = 3;
/// The record is still being processed, and its lock starts again (KIP-1222).
pub const RENEW: i8 = 4;

/// The session epoch that opens a session.
pub const OPENS: i32 = 0;
/// The session epoch that closes a session.
pub const CLOSES: i32 = -1;

/// The acquire mode in which a fetch never exceeds `max_records` (KIP-1206). Mode 0 completes the last batch.
pub const RECORD_LIMIT: i8 = 1;

fields! {
    /// Acknowledges records, and acquires others.
    ShareFetchRequest {
        /// The share group.
        group_id: Option<String>,
        /// The member.
        member_id: Option<String>,
        /// [`OPENS`], [`CLOSES`], or the number of earlier requests in the session.
        session_epoch: i32,
        /// The longest wait for records.
        max_wait_ms: i32,
        /// The broker waits while fewer bytes are available.
        min_bytes: i32,
        /// The size limit, which only the first batch may exceed.
        max_bytes: i32,
        /// The most records to acquire.
        max_records: i32,
        /// The preferred length of an acquired range.
        batch_size: i32,
        /// 0 or [`RECORD_LIMIT`].
        acquire_mode: i8 [since 2],
        /// Whether the request has [`RENEW`] acknowledgements. It then acquires nothing.
        is_renewal: bool [since 2],
        /// The partitions to add to the session, and the acknowledgements.
        topics: Vec<AcknowledgedTopic>,
        /// The partitions to remove from the session.
        forgotten: Vec<TopicPartitions>,
    }

    /// Some partitions of one topic.
    TopicPartitions {
        /// The topic.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<i32>,
    }

    /// The acknowledgements for one topic.
    AcknowledgedTopic {
        /// The topic.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<AcknowledgedPartition>,
    }

    /// The acknowledgements for one partition, which succeed or fail together.
    AcknowledgedPartition {
        /// The partition.
        partition: i32,
        /// The ranges in ascending order.
        ranges: Vec<AcknowledgedRange>,
    }

    /// The acknowledgements for consecutive offsets.
    AcknowledgedRange {
        /// The first offset.
        first_offset: i64,
        /// The last offset, inclusive.
        last_offset: i64,
        /// One type for all offsets, or one for each.
        types: Vec<i8>,
    }

    /// The response to ShareFetch.
    ShareFetchResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// How long the acquired records stay locked.
        lock_ms: i32,
        /// The partitions with something to report.
        topics: Vec<FetchedTopic>,
        /// The addresses of the leaders that the response names.
        endpoints: Vec<NodeEndpoint>,
    }

    /// The results for one topic.
    FetchedTopic {
        /// The topic.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<FetchedPartition>,
    }

    /// The result for one partition.
    FetchedPartition {
        /// The partition.
        partition: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The error code of the acknowledgements.
        acknowledge_error_code: i16,
        /// The error message of the acknowledgements.
        acknowledge_error_message: Option<String>,
        /// The leader, if this broker is not.
        leader: CurrentLeader,
        /// Whole batches, which may include records that were not acquired.
        records: Bytes,
        /// The acquired offsets in ascending order.
        acquired: Vec<AcquiredRange>,
    }

    /// Consecutive offsets that a fetch has locked.
    AcquiredRange {
        /// The first offset.
        first_offset: i64,
        /// The last offset, inclusive.
        last_offset: i64,
        /// The number of this attempt, counted from 1.
        delivery_count: i16,
    }

    /// A partition's leader.
    CurrentLeader {
        /// The broker, or -1 if it is unknown.
        id: i32,
        /// The leader epoch.
        epoch: i32,
    }

    /// A broker's address.
    NodeEndpoint {
        /// The broker.
        id: i32,
        /// The host.
        host: String,
        /// The port.
        port: i32,
        /// The rack.
        rack: Option<String>,
    }

    /// Acknowledges records within a session.
    ShareAcknowledgeRequest {
        /// The share group.
        group_id: Option<String>,
        /// The member.
        member_id: Option<String>,
        /// [`CLOSES`], or the number of earlier requests in the session.
        session_epoch: i32,
        /// Whether the request has [`RENEW`] acknowledgements.
        is_renewal: bool [since 2],
        /// The acknowledgements.
        topics: Vec<AcknowledgedTopic>,
    }

    /// The response to ShareAcknowledge.
    ShareAcknowledgeResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// How long renewed records stay locked.
        lock_ms: i32 [since 2],
        /// The results.
        topics: Vec<TopicOutcome>,
        /// The addresses of the leaders that the response names.
        endpoints: Vec<NodeEndpoint>,
    }

    /// The results of one topic's acknowledgements.
    TopicOutcome {
        /// The topic.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<PartitionOutcome>,
    }

    /// The result of one partition's acknowledgements.
    PartitionOutcome {
        /// The partition.
        partition: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The leader, if this broker is not.
        leader: CurrentLeader,
    }

    /// Asks a coordinator for start offsets.
    DescribeShareGroupOffsetsRequest {
        /// The groups.
        groups: Vec<RequestedGroup>,
    }

    /// The partitions of one group.
    RequestedGroup {
        /// The share group.
        group_id: String,
        /// The topics, or `None` for all that the group has read.
        topics: Option<Vec<RequestedTopic>>,
    }

    /// Some partitions of a named topic.
    RequestedTopic {
        /// The topic.
        name: String,
        /// The partitions.
        partitions: Vec<i32>,
    }

    /// The response to DescribeShareGroupOffsets.
    DescribeShareGroupOffsetsResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// The groups.
        groups: Vec<GroupOffsets>,
    }

    /// The start offsets of one group.
    GroupOffsets {
        /// The share group.
        group_id: String,
        /// The topics.
        topics: Vec<TopicOffsets>,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }

    /// The start offsets in one topic.
    TopicOffsets {
        /// The topic.
        name: String,
        /// The topic's id.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<StartOffset>,
    }

    /// The start offset in one partition.
    StartOffset {
        /// The partition.
        partition: i32,
        /// The first unfinished offset, or -1.
        start_offset: i64,
        /// The epoch of the leader that stored it.
        leader_epoch: i32,
        /// The number of unfinished offsets, or -1 (KIP-1226).
        lag: i64 [since 1],
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }
}

exchanges! {
    78 "ShareFetch" from 1 up to 2: ShareFetchRequest => ShareFetchResponse, throttle_time_ms;
    79 "ShareAcknowledge" from 1 up to 2: ShareAcknowledgeRequest => ShareAcknowledgeResponse, throttle_time_ms;
    90 "DescribeShareGroupOffsets" up to 1: DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, throttle_time_ms;
}

//! The versions that Kafka 4.4 adds to older requests. kafka-protocol 0.18 has the earlier ones.

use uuid::Uuid;

use crate::own_message::{exchanges, fields};

fields! {
    /// ApiVersions with the broker that the client means to reach (KIP-1242). The response is that of version 4.
    ApiVersionsRequestV5 {
        /// The client library.
        software_name: String,
        /// Its version.
        software_version: String,
        /// The cluster, if the client knows it.
        cluster_id: Option<String>,
        /// The broker, or -1.
        node_id: i32,
    }

    /// DeleteGroups, whose response has error messages.
    DeleteGroupsRequestV3 {
        /// The groups.
        groups: Vec<String>,
    }

    /// The response to DeleteGroups.
    DeleteGroupsResponseV3 {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// The result for each group.
        results: Vec<DeletedGroup>,
    }

    /// The result for one group.
    DeletedGroup {
        /// The group.
        group_id: String,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
    }

    /// TxnOffsetCommit with topic ids (KIP-1319).
    TxnOffsetCommitRequestV6 {
        /// The transactional id.
        transactional_id: String,
        /// The group.
        group_id: String,
        /// The producer.
        producer_id: i64,
        /// The producer's epoch.
        producer_epoch: i16,
        /// The generation or the member epoch, or -1.
        generation_id: i32,
        /// The member.
        member_id: String,
        /// The id of a static member.
        instance_id: Option<String>,
        /// The offsets.
        topics: Vec<TopicOffsets>,
    }

    /// The offsets of one topic.
    TopicOffsets {
        /// The topic.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<PartitionOffset>,
    }

    /// The offset of one partition.
    PartitionOffset {
        /// The partition.
        partition: i32,
        /// The next offset to read.
        offset: i64,
        /// The leader epoch of the last record that was read, or -1.
        leader_epoch: i32,
        /// The client's text.
        metadata: Option<String>,
    }

    /// The response to TxnOffsetCommit.
    TxnOffsetCommitResponseV6 {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// The results.
        topics: Vec<TopicErrors>,
    }

    /// The results for one topic.
    TopicErrors {
        /// The topic.
        topic_id: Uuid,
        /// The partitions.
        partitions: Vec<PartitionError>,
    }

    /// The result for one partition.
    PartitionError {
        /// The partition.
        partition: i32,
        /// Kafka's error code.
        error_code: i16,
    }
}

exchanges! {
    28 "TxnOffsetCommit" from 6 up to 6: TxnOffsetCommitRequestV6 => TxnOffsetCommitResponseV6, throttle_time_ms;
    42 "DeleteGroups" from 3 up to 3: DeleteGroupsRequestV3 => DeleteGroupsResponseV3, throttle_time_ms;
}

//! StreamsGroupHeartbeat. A null field has not changed since the previous heartbeat.

use super::topology::{KeyValue, Topology};
use crate::own_message::{exchanges, fields};

/// The type and the protocol type of these groups.
pub const PROTOCOL_TYPE: &str = "streams";

fields! {
    /// Joins a streams group, stays in it or leaves it.
    StreamsGroupHeartbeatRequest {
        /// The `application.id`.
        group_id: String,
        /// The id that the stream thread has chosen.
        member_id: String,
        /// The last received epoch. It is 0 to join, -1 to leave, and -2 if a static member will return.
        member_epoch: i32,
        /// The version of the endpoints that the member knows.
        endpoints_epoch: i32,
        /// The id of a static member.
        instance_id: Option<String>,
        /// The rack.
        rack_id: Option<String>,
        /// How long the member may take to give up tasks, or -1.
        rebalance_timeout_ms: i32,
        /// The topology, which only a joining member sends.
        topology: Option<Topology>,
        /// The tasks that the member runs.
        active_tasks: Option<Vec<TaskIds>>,
        /// The tasks of whose state it keeps a copy.
        standby_tasks: Option<Vec<TaskIds>>,
        /// The tasks whose state it loads in order to run them.
        warmup_tasks: Option<Vec<TaskIds>>,
        /// The process. Its members share one directory of state.
        process_id: Option<String>,
        /// The address at which the process answers interactive queries.
        endpoint: Option<Endpoint>,
        /// The settings `client.tag.*`.
        client_tags: Option<Vec<KeyValue>>,
        /// How much of each task's state the member has.
        task_offsets: Option<Vec<TaskOffset>>,
        /// How much state each task has in all.
        task_end_offsets: Option<Vec<TaskOffset>>,
        /// Whether all members are to stop.
        shuts_down: bool,
    }

    /// The response to StreamsGroupHeartbeat.
    StreamsGroupHeartbeatResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The member.
        member_id: String,
        /// The epoch for the next heartbeat.
        member_epoch: i32,
        /// The time until the next heartbeat.
        heartbeat_interval_ms: i32,
        /// No client reads this field.
        unused_recovery_lag: i32 [until 0],
        /// How often the member reports its task offsets.
        task_offset_interval_ms: i32,
        /// The lag up to which a warm-up task counts as loaded.
        recovery_lag: i64 [since 1],
        /// What keeps the application from working as usual.
        status: Option<Vec<Status>>,
        /// The tasks to run.
        active_tasks: Option<Vec<TaskIds>>,
        /// The tasks of whose state to keep a copy.
        standby_tasks: Option<Vec<TaskIds>>,
        /// The tasks whose state to load.
        warmup_tasks: Option<Vec<TaskIds>>,
        /// Whether a plugin of the broker wants the processors of the topology (KIP-1331).
        wants_description: bool [since 1],
        /// The version of `endpoints`.
        endpoints_epoch: i32,
        /// An entry for each member that answers interactive queries.
        endpoints: Option<Vec<EndpointPartitions>>,
    }

    /// Some tasks of one subtopology.
    TaskIds {
        /// The id of the subtopology.
        subtopology: String,
        /// The partitions.
        partitions: Vec<i32>,
    }

    /// The sum of the offsets in a task's changelogs.
    TaskOffset {
        /// The id of the subtopology.
        subtopology: String,
        /// The partition.
        partition: i32,
        /// The sum.
        offset: i64,
    }

    /// The setting `application.server`.
    #[derive(Hash)]
    Endpoint {
        /// The host.
        host: String,
        /// The port.
        port: u16,
    }

    /// The partitions whose state a member has.
    #[derive(Hash)]
    EndpointPartitions {
        /// The member's address.
        endpoint: Endpoint,
        /// The input of its active tasks.
        active: Vec<TopicPartitions>,
        /// The input of its standby tasks.
        standby: Vec<TopicPartitions>,
    }

    /// Some partitions of one topic.
    #[derive(Hash)]
    TopicPartitions {
        /// The topic.
        topic: String,
        /// The partitions.
        partitions: Vec<i32>,
    }

    /// A condition that is not an error of the request.
    Status {
        /// One of the constants of this type.
        code: i8,
        /// The text for the application's log.
        detail: String,
    }
}

impl Status {
    /// The member runs an older topology than its group.
    pub const STALE_TOPOLOGY: i8 = 0;
    /// A source topic does not exist.
    pub const MISSING_SOURCE_TOPICS: i8 = 1;
    /// A topic has the wrong number of partitions.
    pub const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
    /// A changelog or a repartition topic does not exist yet.
    pub const MISSING_INTERNAL_TOPICS: i8 = 3;
    /// A member has asked all members to stop.
    pub const SHUTDOWN_APPLICATION: i8 = 4;
    /// The next assignment waits for a delay.
    pub const ASSIGNMENT_DELAYED: i8 = 5;
    /// The member lacks a tag over which standby tasks are spread. Clients of version 0 do not know this code.
    pub const MISSING_CLIENT_TAGS: i8 = 6;
}

exchanges! {
    88 "StreamsGroupHeartbeat" up to 1: StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, throttle_time_ms;
}

//! StreamsGroupDescribe.

use super::{
    heartbeat::{Endpoint, TaskIds, TaskOffset},
    topology::{InternalTopic, KeyValue},
};
use crate::own_message::{exchanges, fields};

fields! {
    /// Asks for the members and the topology of streams groups.
    StreamsGroupDescribeRequest {
        /// The groups.
        group_ids: Vec<String>,
        /// Whether to report the caller's permissions.
        includes_operations: bool,
        /// Whether to report the processors of the topology. This crate cannot decode them.
        includes_description: bool [since 1],
    }

    /// The response to StreamsGroupDescribe.
    StreamsGroupDescribeResponse {
        /// How long the client must pause because of a quota.
        throttle_time_ms: i32,
        /// The groups.
        groups: Vec<DescribedGroup>,
    }

    /// A streams group.
    DescribedGroup {
        /// Kafka's error code.
        error_code: i16,
        /// The error message.
        error_message: Option<String>,
        /// The id.
        group_id: String,
        /// The state, such as `NotReady` or `Stable`.
        state: String,
        /// The group epoch.
        epoch: i32,
        /// The epoch that the targets are for.
        assignment_epoch: i32,
        /// The topology.
        topology: Option<DescribedTopology>,
        /// The members.
        members: Vec<DescribedMember>,
        /// The caller's permissions as a bit field.
        authorized_operations: i32,
        /// This is always null in Tidemark.
        description: Option<TopologyDescription> [since 1],
        /// 0 if the description was not requested, and 1 if none is stored.
        description_status: i8 [since 1],
        /// The assignor.
        assignor: Option<String> [since 1],
    }

    /// Stands for the processors of a topology, which only a plugin of Kafka stores.
    TopologyDescription {}

    /// The topology of a group.
    DescribedTopology {
        /// The version of the application.
        epoch: i32,
        /// The parts, if they are known.
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    /// A part of a topology, with the numbers of partitions that the broker has decided.
    DescribedSubtopology {
        /// The id.
        id: String,
        /// The user's topics that it reads.
        source_topics: Vec<String>,
        /// The repartition topics that it writes.
        repartition_sinks: Vec<String>,
        /// The topics in which its tasks keep their state.
        changelogs: Vec<InternalTopic>,
        /// The repartition topics that it reads.
        repartition_sources: Vec<InternalTopic>,
    }

    /// A stream thread.
    DescribedMember {
        /// The id.
        member_id: String,
        /// The member epoch.
        member_epoch: i32,
        /// The id of a static member.
        instance_id: Option<String>,
        /// The rack.
        rack_id: Option<String>,
        /// The client id.
        client_id: String,
        /// The client's address.
        client_host: String,
        /// The version of the application that it runs.
        topology_epoch: i32,
        /// The process.
        process_id: String,
        /// The address for interactive queries.
        endpoint: Option<Endpoint>,
        /// The settings `client.tag.*`.
        client_tags: Vec<KeyValue>,
        /// How much of each task's state it has.
        task_offsets: Vec<TaskOffset>,
        /// How much state each task has in all.
        task_end_offsets: Vec<TaskOffset>,
        /// The tasks that it has.
        assigned: MemberTasks,
        /// The tasks that it is to have.
        target: MemberTasks,
        /// Whether it uses the classic protocol.
        is_classic: bool,
    }

    /// The tasks of a member.
    MemberTasks {
        /// The active tasks.
        active: Vec<TaskIds>,
        /// The standby tasks.
        standby: Vec<TaskIds>,
        /// The warm-up tasks.
        warmup: Vec<TaskIds>,
    }
}

impl DescribedSubtopology {
    /// Returns the topics that the tasks read.
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }
}

exchanges! {
    89 "StreamsGroupDescribe" up to 1: StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, throttle_time_ms;
}

//! The requests of streams groups (KIP-1071), which kafka-protocol 0.18 lacks, and the records that the broker keeps of them.

mod describe;
mod heartbeat;
pub mod stored;
mod topology;

pub use describe::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, MemberTasks, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, TopologyDescription,
};
pub use heartbeat::{
    Endpoint, EndpointPartitions, PROTOCOL_TYPE, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TaskIds, TaskOffset, TopicPartitions,
};
pub use topology::{CopartitionGroup, InternalTopic, KeyValue, Subtopology, Topology};

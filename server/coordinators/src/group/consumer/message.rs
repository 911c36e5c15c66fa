//! The requests and responses of the consumer protocol, independent of the wire format and API version.

use uuid::Uuid;

use crate::group::{record::Partitions, topic_filter::TopicFilter};

/// The state of a consumer group, in Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ConsumerGroupState {
    /// No members; there may be offsets.
    Empty,
    /// A new target assignment is pending.
    Assigning,
    /// Some members have not reached their target yet.
    Reconciling,
    /// All members have reached their target.
    Stable,
    /// The group is being deleted.
    Dead,
}

impl ConsumerGroupState {
    /// The name used by ConsumerGroupDescribe and ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// The member epoch that a leaving member sends.
pub const LEAVES: i32 = -1;
/// Member epoch of a static member that leaves and will be back.
pub const LEAVES_FOR_NOW: i32 = -2;

/// A ConsumerGroupHeartbeat request. Fields that are `None` have not changed since the last heartbeat.
#[derive(Debug, Clone)]
pub struct ConsumerHeartbeat {
    /// The group id, which is never empty.
    pub group_id: String,
    /// The member id, chosen by the client or generated for it. It is never empty.
    pub member_id: String,
    /// The last received epoch, 0 to join, [`LEAVES`] or [`LEAVES_FOR_NOW`].
    pub member_epoch: i32,
    /// The instance id of a static member, which it keeps across restarts.
    pub instance_id: Option<String>,
    /// The member's rack.
    pub rack_id: Option<String>,
    /// How long the member may take to revoke partitions.
    pub rebalance_timeout_ms: Option<i32>,
    /// The subscribed topics.
    pub topics: Option<Vec<String>>,
    /// The subscribed regular expression. An empty string removes it.
    pub regex: Option<String>,
    /// The preferred assignor.
    pub assignor: Option<String>,
    /// The partitions that the member owns.
    pub owned: Option<Partitions>,
    /// The topics that a regular expression may match for this client, or `None` for all.
    pub describable_topics: Option<TopicFilter>,
    /// The client id from the request header.
    pub client_id: String,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
}

/// A ConsumerGroupHeartbeat response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatResponse {
    /// The id.
    pub member_id: String,
    /// The epoch to send in the next heartbeat.
    pub member_epoch: i32,
    /// The time until the next heartbeat.
    pub heartbeat_interval_ms: i32,
    /// The member's full assignment, or `None` if it is unchanged.
    pub assignment: Option<Partitions>,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// The group.
    pub group_id: String,
    /// The state.
    pub state: ConsumerGroupState,
    /// The epoch.
    pub epoch: i32,
    /// The epoch that the targets are for.
    pub assignment_epoch: i32,
    /// The name of the assignor.
    pub assignor: &'static str,
    /// The members.
    pub members: Vec<ConsumerMemberDescription>,
}

/// Partitions of a topic, with its id and name.
pub type NamedPartitions = (Uuid, String, Vec<i32>);

/// A member as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    /// The id.
    pub member_id: String,
    /// The instance id of a static member.
    pub instance_id: Option<String>,
    /// The member's rack.
    pub rack_id: Option<String>,
    /// The epoch.
    pub epoch: i32,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The subscribed topics.
    pub topics: Vec<String>,
    /// The subscribed regular expression.
    pub regex: Option<String>,
    /// The assigned partitions, including those that are being revoked.
    pub assigned: Vec<NamedPartitions>,
    /// The target assignment.
    pub target: Vec<NamedPartitions>,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
}

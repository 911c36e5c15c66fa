//! What a consumer group is asked and what it answers, in Kafka's fields and without its wire. Not here: versions of requests.

use uuid::Uuid;

use crate::group::{record::Partitions, topic_filter::TopicFilter};

/// The state of a consumer group, in Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ConsumerGroupState {
    /// No members; there may be offsets.
    Empty,
    /// Partitions are to be shared out anew.
    Assigning,
    /// Members are on their way to what they shall have.
    Reconciling,
    /// Each has all that it shall have.
    Stable,
    /// Gone.
    Dead,
}

impl ConsumerGroupState {
    /// As ConsumerGroupDescribe and ListGroups say it.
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

/// Member epoch of one that leaves.
pub const LEAVES: i32 = -1;
/// Member epoch of a static member that leaves and will be back.
pub const LEAVES_FOR_NOW: i32 = -2;

/// A member's sign of life, and what has changed since the last.
#[derive(Debug, Clone)]
pub struct ConsumerHeartbeat {
    /// The group; not empty.
    pub group_id: String,
    /// Not empty: the member has chosen it, or it was made for it.
    pub member_id: String,
    /// As last told; 0: it joins; or [`LEAVES`], or [`LEAVES_FOR_NOW`].
    pub member_epoch: i32,
    /// A static member's name, which it keeps over restarts.
    pub instance_id: Option<String>,
    /// Where it runs; `None` here and below: as before.
    pub rack_id: Option<String>,
    /// So long may it take to give partitions back.
    pub rebalance_timeout_ms: Option<i32>,
    /// Topics that it reads.
    pub topics: Option<Vec<String>>,
    /// Topics that it reads, by a regular expression; empty: by none.
    pub regex: Option<String>,
    /// The assignor that it likes best.
    pub assignor: Option<String>,
    /// What it has.
    pub owned: Option<Partitions>,
    /// The topics that a regular expression may match for this client, or `None` for all.
    pub describable_topics: Option<TopicFilter>,
    /// As the request's header says.
    pub client_id: String,
    /// As Kafka shows it: `/127.0.0.1`.
    pub client_host: String,
}

/// What a member is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerHeartbeatAnswer {
    /// Its id.
    pub member_id: String,
    /// What it says next time.
    pub member_epoch: i32,
    /// When that is.
    pub heartbeat_interval_ms: i32,
    /// All that it shall read now; `None`: as before.
    pub assignment: Option<Partitions>,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupDescription {
    /// The group.
    pub group_id: String,
    /// Its state.
    pub state: ConsumerGroupState,
    /// Its epoch.
    pub epoch: i32,
    /// The epoch that the targets are for.
    pub assignment_epoch: i32,
    /// Who shares out its partitions.
    pub assignor: &'static str,
    /// Its members.
    pub members: Vec<ConsumerMemberDescription>,
}

/// Partitions of a topic, with its id and name.
pub type NamedPartitions = (Uuid, String, Vec<i32>);

/// A member as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerMemberDescription {
    /// Its id.
    pub member_id: String,
    /// Its static name.
    pub instance_id: Option<String>,
    /// Where it runs.
    pub rack_id: Option<String>,
    /// Its epoch.
    pub epoch: i32,
    /// As its client called itself.
    pub client_id: String,
    /// Where it is.
    pub client_host: String,
    /// Topics that it reads by name.
    pub topics: Vec<String>,
    /// Topics that it reads by a regular expression.
    pub regex: Option<String>,
    /// What it has, or has not given back yet.
    pub assigned: Vec<NamedPartitions>,
    /// What it shall have.
    pub target: Vec<NamedPartitions>,
    /// It speaks the classic protocol.
    pub is_classic: bool,
}

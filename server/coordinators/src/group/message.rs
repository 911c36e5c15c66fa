//! The requests and responses of the group coordinator, independent of the wire format and API version.

use bytes::Bytes;
use uuid::Uuid;

use super::error::GroupError;
use crate::partition::VerifiedAt;

/// A JoinGroup request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinGroup {
    /// The group id, which is never empty.
    pub group_id: String,
    /// The member id, which is empty on the first join.
    pub member_id: String,
    /// The instance id of a static member, which it keeps across restarts.
    pub group_instance_id: Option<String>,
    /// The client id from the request header.
    pub client_id: String,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub client_host: String,
    /// The member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// How long the member may take to rejoin. Version 0 uses the session timeout.
    pub rebalance_timeout_ms: i32,
    /// `consumer`, `connect`, ….
    pub protocol_type: String,
    /// The name and metadata of each protocol, in order of preference.
    pub protocols: Vec<(String, Bytes)>,
    /// The client's reason for joining, which is logged.
    pub reason: Option<String>,
    /// From v4 on, a new dynamic member receives an id and must join again with it (MEMBER_ID_REQUIRED).
    pub requires_known_member_id: bool,
    /// From v9 on, the leader can be told to skip the assignment.
    pub supports_skipping_assignment: bool,
}

/// A successful JoinGroup response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinResponse {
    /// The generation.
    pub generation_id: i32,
    /// The protocol type of the group.
    pub protocol_type: Option<String>,
    /// The protocol that was chosen.
    pub protocol_name: Option<String>,
    /// Member id of the leader.
    pub leader: String,
    /// The leader should skip the assignment, because the current one stays valid.
    pub skip_assignment: bool,
    /// The id of the joining member.
    pub member_id: String,
    /// All members if the recipient is the leader, and otherwise empty.
    pub members: Vec<JoinedMember>,
}

/// A member, as the leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    /// The id.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
}

/// A join that was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinError {
    /// The reason.
    pub error: GroupError,
    /// The member id to answer with: a new one with MEMBER_ID_REQUIRED, else that of the request or an empty one.
    pub member_id: String,
}

impl From<GroupError> for JoinError {
    fn from(error: GroupError) -> Self {
        Self { error, member_id: String::new() }
    }
}

/// A SyncGroup request. The leader's request carries all assignments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncGroup {
    /// The group id, which is never empty.
    pub group_id: String,
    /// The generation from the JoinGroup response.
    pub generation_id: i32,
    /// The member id from the JoinGroup response.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
    /// The protocol type, which is optional and exists from v5 on.
    pub protocol_type: Option<String>,
    /// The protocol name, which is optional and exists from v5 on.
    pub protocol_name: Option<String>,
    /// Member id and its assignment.
    pub assignments: Vec<(String, Bytes)>,
}

/// A member's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncResponse {
    /// The protocol type of the group.
    pub protocol_type: Option<String>,
    /// The protocol that was chosen.
    pub protocol_name: Option<String>,
    /// The assignment from the group leader.
    pub assignment: Bytes,
}

/// A Heartbeat request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The group id, which is never empty.
    pub group_id: String,
    /// The generation from the JoinGroup response.
    pub generation_id: i32,
    /// The member id from the JoinGroup response.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
}

/// A member that leaves, or is made to leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    /// The member id, which may be empty if an instance id is given.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
    /// The client's reason for leaving, which is logged.
    pub reason: Option<String>,
}

/// The result for a [`LeavingMember`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftMember {
    /// The member id in the request.
    pub member_id: String,
    /// The instance id in the request.
    pub group_instance_id: Option<String>,
    /// The reason why the member was not removed, if any.
    pub error: Option<GroupError>,
}

/// An OffsetCommit or TxnOffsetCommit request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommitOffsets {
    /// The group.
    pub group_id: String,
    /// The generation or member epoch, or -1 for a standalone consumer.
    pub generation_id: i32,
    /// v9 and later: the client knows member epochs.
    pub supports_member_epochs: bool,
    /// The member id, which is empty for a standalone consumer.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
    /// The retention time that v2 to v4 can request. `None` for -1 and in later versions.
    pub retention_time_ms: Option<i64>,
    /// The offsets by topic. The caller omits unknown topics and answers for them itself.
    pub topics: Vec<TopicCommit>,
    /// The transaction that must commit before the offsets become visible.
    pub transaction: Option<OffsetsTransaction>,
}

/// The transaction that a commit of offsets is part of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetsTransaction {
    /// The producer.
    pub producer_id: i64,
    /// The epoch.
    pub producer_epoch: i16,
    /// The guard from verifying the transaction. See [`crate::partition::Partition::verify_transaction`].
    pub verified: Option<VerifiedAt>,
}

/// One topic's part of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicCommit {
    /// The name.
    pub topic: String,
    /// The topic id, or nil if unknown. The offset is not returned for a recreated topic with another id.
    pub topic_id: Uuid,
    /// The offsets by partition.
    pub partitions: Vec<PartitionCommit>,
}

/// One partition's part of a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionCommit {
    /// The partition.
    pub partition: i32,
    /// The next offset to read.
    pub offset: i64,
    /// Epoch of the last record read, or -1 if unknown.
    pub leader_epoch: i32,
    /// The client's metadata. Null is stored as an empty string.
    pub metadata: Option<String>,
}

impl CommitOffsets {
    /// Whether a group with member epochs accepts the commit from anybody: from a tool while the group is empty, or from a
    /// transaction that names no member.
    pub(super) fn needs_no_member(&self, is_group_empty: bool) -> bool {
        let is_anonymous = self.member_id.is_empty() && self.group_instance_id.is_none();
        self.generation_id < 0 && (is_group_empty || self.transaction.is_some() && is_anonymous)
    }
}

impl PartitionCommit {
    /// Whether the metadata exceeds the limit, which Kafka counts in UTF-16 code units.
    pub fn exceeds(&self, metadata_max: usize) -> bool {
        self.metadata.as_deref().is_some_and(|metadata| metadata.encode_utf16().count() > metadata_max)
    }
}

/// The result for each topic and partition, in request order.
pub type PartitionResults = Vec<(String, Vec<(i32, Result<(), GroupError>)>)>;

/// An OffsetFetch request for one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchOffsets {
    /// The group.
    pub group_id: String,
    /// The requesting member, if any (v9 and later).
    pub member_id: Option<String>,
    /// The member's epoch, or -1 if there is none.
    pub member_epoch: i32,
    /// The requested partitions by topic. `None` requests all committed offsets.
    pub topics: Option<Vec<TopicFetch>>,
    /// Reports offsets as unstable while a pending commit or open transaction may change them.
    pub require_stable: bool,
}

/// One topic's part of a [`FetchOffsets`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicFetch {
    /// The name.
    pub topic: String,
    /// The topic id, or nil if it is unknown.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<i32>,
}

/// Committed offsets by topic.
pub type FetchedOffsets = Vec<(String, Vec<FetchedOffset>)>;

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedOffset {
    /// The partition.
    pub partition: i32,
    /// The next offset to read; -1: none was committed.
    pub offset: i64,
    /// Epoch of the last record read, or -1 if unknown.
    pub leader_epoch: i32,
    /// The metadata that was committed with the offset.
    pub metadata: String,
    /// A stable offset was requested, but a change is pending: UNSTABLE_OFFSET_COMMIT (88).
    pub unstable: bool,
}

impl FetchedOffset {
    /// The result for a partition without a committed offset.
    pub fn none(partition: i32) -> Self {
        Self { partition, offset: -1, leader_epoch: -1, metadata: String::new(), unstable: false }
    }
}

/// The state of a classic group, in Kafka's names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum GroupState {
    /// No members; there may be offsets.
    Empty,
    /// Members join the next generation.
    PreparingRebalance,
    /// The members have joined and are waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment.
    Stable,
    /// The group is being deleted.
    Dead,
}

impl GroupState {
    /// The name used by DescribeGroups and ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// A group as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// The group.
    pub group_id: String,
    /// The state.
    pub state: GroupState,
    /// The protocol type, which is empty if the group has never had members.
    pub protocol_type: String,
    /// The chosen protocol; empty unless stable.
    pub protocol_name: String,
    /// The members.
    pub members: Vec<MemberDescription>,
}

/// A member as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberDescription {
    /// The id.
    pub member_id: String,
    /// The instance id of a static member.
    pub group_instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The member's metadata for the selected protocol. Empty unless the group is stable.
    pub metadata: Bytes,
    /// The assignment from the group leader.
    pub assignment: Bytes,
}

/// Which groups to list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListFilter {
    /// The state names to include, ignoring case. An empty list matches all.
    pub states: Vec<String>,
    /// The types to include (`classic`, `consumer`), ignoring case. An empty list matches all.
    pub types: Vec<String>,
}

/// A group as ListGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    /// The group.
    pub group_id: String,
    /// The protocol type, which is empty if the group has never had members.
    pub protocol_type: String,
    /// The state.
    pub state: &'static str,
    /// `classic` or `consumer`.
    pub group_type: &'static str,
}

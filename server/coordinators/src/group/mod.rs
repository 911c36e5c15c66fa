//! Consumer groups with their members and committed offsets. The state is in memory and is rebuilt from
//! `__consumer_offsets`, which has Kafka's record formats.
//!
//! ```text
//! GroupCoordinator ─▶ Shard (one per partition) ─▶ GroupShard ─▶ a classic, consumer, share or streams group, GroupOffsets
//! ```
//!
//! `coordinator` provides the shards, their logs and their tasks. Writes take effect in log order once they are
//! committed, so clients never see an offset or assignment that could be lost.
//!
//! Besides the limits of `coordinator`, a group has at most `group.max.size` members and 10,000 pending member ids.
//! `api` handles the wire format and creates the topic.

mod advance;
mod by_partition;
mod classic;
mod config;
mod consumer;
mod consumers;
mod context;
mod coordinator;
mod deletion;
mod error;
mod groups;
mod kind;
mod load;
mod message;
mod name_pattern;
mod offset_store;
mod pending_write;
mod record;
mod shard;
mod share;
mod streams;
mod topic_filter;
mod transactions;

#[cfg(test)]
mod tests;

pub use config::{ConsumerGroupConfig, ConsumerTimes, GroupConfig, MigrationPolicy};
pub use consumer::{
    Assignor, ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatResponse, ConsumerMemberDescription,
    LEAVES, LEAVES_FOR_NOW, NamedPartitions,
};
pub use coordinator::{GroupCoordinator, OFFSETS_TOPIC};
pub use error::GroupError;
pub use message::{
    CommitOffsets, FetchOffsets, FetchedOffset, FetchedOffsets, GroupDescription, GroupState, Heartbeat, JoinError,
    JoinGroup, JoinResponse, JoinedMember, LeavingMember, LeftMember, ListFilter, ListedGroup, MemberDescription,
    OffsetsTransaction, PartitionCommit, PartitionResults, SyncGroup, SyncResponse, TopicCommit, TopicFetch,
};
pub use name_pattern::name_pattern;
pub use record::Partitions;
pub use share::{DeletedAt, PartitionId, ShareHeartbeat, ShareMember, ShareSettings, StoredStart};
pub use share::{ShareGroupConfig, ShareNumbers};
pub use streams::{StreamsError, StreamsHeartbeat};
pub use streams::{StreamsGroupConfig, StreamsSettings};
pub use topic_filter::TopicFilter;

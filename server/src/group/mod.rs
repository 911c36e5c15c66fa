//! Consumer groups: members, generations, committed offsets. State in memory, rebuilt from `__consumer_offsets`, whose records
//! are Kafka's own.
//!
//! ```text
//! GroupCoordinator ─▶ Shard (one per partition of __consumer_offsets) ─▶ Led: Groups ─▶ classic::Group or consumer::Group, GroupOffsets
//! ```
//! Shards, their log and their tasks are those of `coordinator`: what was appended is taken in once it is committed, in the order
//! of the log, so that nobody reads an offset, and no member has an assignment, that could be lost.
//!
//! Bounds: those of `coordinator`, 10,000 ids given out and not used per group, `group.max.size`. Not here: the wire (`api`), who
//! leads a partition (`raft`), making the topic.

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
mod record;
mod shard;
mod topic_filter;
mod transactions;
mod written;

#[cfg(test)]
mod tests;

pub use config::{ConsumerGroupConfig, ConsumerTimes, GroupConfig, MigrationPolicy};
pub use consumer::{
    Assignor, ConsumerGroupDescription, ConsumerHeartbeat, ConsumerHeartbeatAnswer, ConsumerMemberDescription, LEAVES,
    LEAVES_FOR_NOW, NamedPartitions,
};
pub use coordinator::{GroupCoordinator, OFFSETS_TOPIC};
pub use error::GroupError;
pub use message::{
    CommitOffsets, FetchOffsets, FetchedOffset, FetchedOffsets, GroupDescription, GroupState, Heartbeat, JoinGroup,
    JoinRefused, Joined, JoinedMember, LeavingMember, LeftMember, ListFilter, ListedGroup, MemberDescription,
    OffsetsTransaction, PartitionCommit, PartitionResults, SyncGroup, Synced, TopicCommit, TopicFetch,
};
pub use name_pattern::name_pattern;
pub use record::Partitions;
pub use topic_filter::TopicFilter;

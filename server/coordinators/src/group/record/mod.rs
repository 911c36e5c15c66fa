//! The keys and values of `__consumer_offsets`. They have Kafka's formats, so Kafka's tools can read Tidemark's records
//! and vice versa.
//!
//! Every length is checked against the remaining bytes before anything is allocated.

mod consumer_group;
mod consumer_member;
mod current_assignment;
mod group_metadata;
mod key;
mod offset_commit;

#[cfg(test)]
mod tests;

pub use crate::coordinator::RecordError;
pub use consumer_group::{ConsumerGroupRecord, GroupEpoch, ResolvedRegex, TargetEpoch};
pub use consumer_member::{ClassicMember, ConsumerMember};
pub use current_assignment::{CurrentAssignment, MemberState, OwnedPartitions, Partitions};
pub use group_metadata::{GroupMetadataValue, MemberValue};
pub use key::RecordKey;
pub use offset_commit::OffsetCommitValue;

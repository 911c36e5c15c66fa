//! Administrative operations, with one file per kind of resource.
//!
//! An operation on several items returns one result per item, with its name, in request order.

mod acl;
mod acls;
#[allow(clippy::module_inception)]
mod admin;
mod backups;
mod cluster;
mod configs;
mod continuations;
mod devices;
mod digests;
mod edges;
mod epochs;
mod group_offsets;
mod groups;
mod losses;
mod mirrors;
mod mqtt;
mod offsets;
mod own_requests;
mod progress;
mod queues;
mod quorum;
mod quotas;
mod reassignments;
mod releases;
mod routes;
mod share_groups;
mod static_configs;
mod store;
mod streams_groups;
mod topic_deletion;
mod topics;
mod transactions;
mod undo;
mod users;

pub use acl::{Acl, AclFilter, AclOperation, AclPermission, PatternType, ResourceType};
pub use admin::{Admin, Outcomes};
pub(crate) use admin::{outcome, text, topic_name};
pub use cluster::{ClusterDescription, FollowerLag, LogDir, LogDirOutcomes, LogDirReplica};
pub use configs::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource};
pub use digests::BatchDigest;
pub use epochs::EpochEnd;
pub use group_offsets::CommittedOffset;
pub(crate) use group_offsets::{Committer, by_topic, commit_offsets, committed_offsets};
pub(crate) use groups::group_id;
pub use groups::{GroupDescription, GroupListing, GroupMember};
pub use mirrors::{MirrorClaim, MirrorSource, MirrorState, MirroredTopic};
pub use offsets::{ListedOffset, OffsetSpec, PartitionOutcomes};
pub(crate) use offsets::{list_offset, list_offsets};
pub use quorum::{QuorumDescription, QuorumReplica};
pub use quotas::{QuotaEntity, QuotaName, QuotaValues};
pub use reassignments::{OngoingMove, PartitionMove};
pub use releases::{BrokerDescription, BrokerProblem, BrokerRelease, BrokerTraffic};
pub use routes::{DescribedRoute, NewRoute};
pub use topics::{CreatedTopic, NewTopic, TopicListing};
pub use transactions::{ProducerState, TransactionDescription, TransactionFilter, TransactionListing};
pub use users::ScramCredentialInfo;

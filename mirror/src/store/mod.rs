//! The compacted topic at the target that has all state of a mirror besides the copied records.
//!
//! ```text
//! COPY ID/SOURCE CLUSTER/report             the last report about the topic (`report`)
//! COPY ID/SOURCE CLUSTER/starts             the log start offsets of the source, by partition (`status`)
//! COPY ID/SOURCE CLUSTER/exit               the epoch of the last mirror process that has exited
//! COPY ID/SOURCE CLUSTER/history/PARTITION  leader epochs and gaps (`history`)
//! COPY ID/SOURCE CLUSTER/group/GROUP        a consumer group's offsets (`group_offsets`)
//! COPY ID/SOURCE CLUSTER/share-group/GROUP  a share group's start offsets (`group_offsets`)
//! COPY ID/SOURCE CLUSTER/queue/GROUP        a share group's whole states (`group_offsets`)
//! COPY ID/SOURCE CLUSTER/work/PARTITION     at an edge: the number of its last report of work (`exact::work`)
//! work/TOPIC ID/PARTITION                   in a core: that report
//! COPY ID/SOURCE CLUSTER/promotion          where the copied records end (`failover`)
//! COPY ID/SOURCE CLUSTER/inherited          the group offsets from before a failback (`failover`)
//! limit/SOURCE CLUSTER                      an operator's bandwidth limit (`limit`)
//! name/COPY                                 the copy that replaces this one (`copy_names`)
//! ```
//! Values are JSON. In the shared `__mirror_state`, partition 0 has the last two kinds, which change rarely and are
//! therefore cheap to watch. The other keys of a source cluster share one of the remaining partitions, so that an edge
//! reads only a part of the topic. `PREFIX__mirror_state` has one partition for all keys of the copies with that prefix.

pub(crate) mod copy_names;
mod fork_point;
pub(crate) mod former_groups;
pub(crate) mod group_offsets;
pub(crate) mod limit;
mod reader;
mod state_topic;
#[allow(clippy::module_inception)]
mod store;

pub(crate) use fork_point::ForkPoint;
pub(crate) use state_topic::StateTopic;
pub use state_topic::separate_state;
use store::OPERATOR_PARTITION;
pub use store::StoreError;
pub(crate) use store::{Keys, Store, TOPIC, Values, with_prefix};

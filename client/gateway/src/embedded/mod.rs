//! For gateways inside a broker whose callers all share one client. That client may do anything, so the gateway asks
//! the [`LocalBroker`] for each caller's permissions and quotas.

mod broker;
mod cluster;
mod table;

pub use broker::{Actor, AutoCreation, LocalBroker, Metric, Permission, TopicView};
pub use cluster::{LocalCluster, PendingWrite, digest};
pub use table::{StateTable, rows_under};

//! The state of a cluster as its brokers report it, and what needs attention in it.

mod attention;
mod descriptions;
mod partition;
mod state;

pub use attention::Concern;
pub use descriptions::Descriptions;
pub use partition::PartitionState;
pub use state::{BrokerState, ClusterState};

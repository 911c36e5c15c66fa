//! The state of a cluster as its brokers report it, and what needs attention in it.

mod attention;
mod descriptions;
mod overview;
mod partition;
mod state;

pub use attention::Concern;
pub use descriptions::Descriptions;
#[doc(hidden)]
pub use overview::Overview;
pub use partition::PartitionState;
pub use state::{BrokerState, ClusterState};

//! The daily work of operators. The command line and the console's routes only present what this crate returns.
//!
//! | module | content |
//! | --- | --- |
//! | [`backup`] | creates, verifies and restores backups |
//! | [`balance`] | plans where replicas and leaders should be |
//! | `deletion` | counts the records that a deletion or a change of settings affects |
//! | [`health`] | the state of a cluster, and what needs attention in it |
//! | [`group`] | the lag of groups, the counts of queues, and resets of offsets |
//! | [`mqtt`] | the clients, bridges and last values of MQTT |
//! | [`route`] | checks and adds routes |
//! | `table` | the requests about Iceberg tables |
//! | [`topic`] | topics with their sizes and settings |

pub mod backup;
pub mod balance;
#[doc(hidden)]
pub mod deletion;
mod error;
pub mod group;
pub mod health;
pub mod mqtt;
pub mod route;
#[doc(hidden)]
pub mod table;
pub mod topic;

pub use error::{OperationError, only};

/// The timeout for each broker when all of them are asked, since the slowest one delays the result.
pub const BROKER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// How many topics, groups or routes a report describes at once, so that they wait for an offline partition together.
pub const REPORTS_AT_ONCE: usize = 32;

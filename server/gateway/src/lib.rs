//! The way by which a protocol uses the broker in its process.
//!
//! All callers share one client of the cluster. What is done for a caller needs its [`Access`], which applies its
//! permissions and quotas: only an [`Admitted`] record can be appended, and only an `Access` opens a [`Guarded`] value.
//!
//! | a protocol needs | it uses |
//! | --- | --- |
//! | connections, also over WebSocket | [`Protocol::listen`] |
//! | a small task for each of them | [`Buffered`], [`Flags`] and [`Timer`] |
//! | logins | [`log_in`], or `Protocol::open_login` for a connection that must end with its login |
//! | appends | [`Access::permit`], then [`LocalCluster::append`] |
//! | the records of a topic | [`Follower`] |
//! | the records of a queue | [`Worker`] |
//! | its own state, and one owner for a thing in the cluster | [`StateTable`], and [`StateTable::claim`] |
//! | background work | `LocalCluster::job`, and `feed` for one that follows topics |
//! | unit tests | the module `fake`, behind the feature of that name |

mod access;
mod append;
mod arriving;
mod broker;
mod buffered;
mod cluster;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
#[doc(hidden)]
pub mod feed;
mod follower;
mod guarded;
mod host;
mod listener;
mod login;
mod memory_budget;
mod open_login;
mod operator;
mod pending;
mod protocol;
mod shared_values;
mod table;
#[cfg(test)]
mod tests;
mod wakeups;
mod websocket;
mod worker;

pub use access::Access;
pub use append::{Admitted, AppendRefusal, Permit};
#[doc(hidden)]
pub use arriving::{Arrivals, CrowdedOut};
#[doc(hidden)]
pub use broker::Keeping;
pub use broker::{Actor, AutoCreation, LocalBroker, Metric, Permission, Reached, TopicView};
pub use buffered::Buffered;
pub use cluster::{LocalCluster, PendingWrite, digest};
pub use follower::{Event, Follower, PartitionId, Sink};
pub use guarded::{Guarded, GuardedRecord, Withheld};
pub use host::{
    ANONYMOUS, AcceptedConnection, ByteStream, Caller, ConnectionWithLogins, Credential, Host, Identity, LoginFailure,
    Logins, Peers, Tls, Unverified,
};
pub use listener::{Handshake, Incoming, Port, Visit};
pub use login::{LoginRefusal, credential, log_in};
pub use memory_budget::{FREE_BYTES, MemoryBudget, OutOfMemory, Reservation};
#[doc(hidden)]
pub use open_login::{LoginEnd, LoginWatch, OpenLogin};
#[doc(hidden)]
pub use operator::OperatorWork;
pub use pending::Pending;
pub use protocol::Protocol;
#[doc(hidden)]
pub use shared_values::SharedValues;
pub use table::{StateTable, rows_under};
pub use wakeups::{Flags, Timer};
pub use websocket::WebSocketRules;
pub use worker::{Consumers, Ending, Lease, Orders, Worker};

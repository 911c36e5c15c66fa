//! The way by which a protocol uses the broker in its process.

mod broker;
mod cluster;
mod host;
mod memory_budget;
mod pending;
mod table;

pub use broker::{Actor, AutoCreation, LocalBroker, Metric, Permission, TopicView};
pub use cluster::{LocalCluster, PendingWrite, digest};
pub use host::{
    ANONYMOUS, AcceptedConnection, ByteStream, Caller, ConnectionWithLogins, Credential, Host, Identity, LoginFailure,
    Logins, Peers, Tls, Unverified,
};
pub use memory_budget::{FREE_BYTES, MemoryBudget, OutOfMemory, Reservation};
pub use pending::Pending;
pub use table::{StateTable, rows_under};

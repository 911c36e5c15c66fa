//! Calls between brokers, over TCP or mutual TLS. The caller opens one connection per broker and lane.
//!
//! ```text
//! call -> peer (bounded queue) -> connection ---[ frames ]---> connection -> service, in call order
//!   ^------------ matched by id <-------------[ frames ]-------- responses, in any order
//! ```
//! A frame has a size limit and checksums of its header and body. Queued frames are sent in one vectored write without
//! copying their bodies. The port and each end of a connection have one task; calls have none. Queues are bounded in
//! bytes and calls, and long bodies share one memory budget. If a broker does not read or respond for 3 s (30 s on the
//! bulk lane), all calls on its connection fail. A broker that answers its pings may take 30 s for a call that waits for its
//! disk. If a link is cut, the connections take a `route` through a third broker.
//!
//! There are locks for a peer's state, the inbound connections and the table of brokers. None is held across an await
//! or together with another. `node` defines the calls and the membership.

mod abandon;
mod admission;
mod close;
mod config;
mod dial;
mod error;
mod frame;
mod fuzz;
mod hello;
mod identity;
mod inbound;
mod listener;
mod metrics;
mod outbound;
mod peer_connection;
mod reader;
mod route;
mod shared;
mod tls;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod transport;
mod tunnel;
mod watchdog;
mod writer;

#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use abandon::IsBroken;
pub use config::TransportConfig;
pub use dial::{Dialer, TcpDialer, Wire};
pub use error::{AdmissionError, CallError, Refusal};
pub use fuzz::fuzz_peer_bytes;
pub use identity::{Caller, Identity, Lane};
pub use inbound::Service;
pub use shared::{IdTaken, Losses};
pub use tls::{PeerName, PeerTls};
pub use transport::{Dependencies, Transport};
pub(crate) use tunnel::GIVEN_UP;

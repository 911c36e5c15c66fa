//! This broker's one view of the other brokers and of its own standing. `docs/internals/liveness.md` explains it.
//!
//! ```text
//! pings and their reports ─► Judge ─► View ─► transport, Raft, controller, probes, internal clients
//! ```
//!
//! The view decides who leads, which way the bytes take and when a wait ends. It never decides what is committed, so a
//! wrong view can cost availability but no record. `node` sends the pings.

mod judge;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod liveness;
mod peak;
mod ping;
mod problems;
mod view;

pub use judge::{Facts, Judge};
pub use liveness::Liveness;
pub use ping::{Ping, Report};
pub use view::{Impairment, Peer, Route, Silence, Standing, View};

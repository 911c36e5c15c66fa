//! What the handlers of all APIs work with.
//!
//! A `route` declares a handler, `admission` finds its caller, and `bridge` is the state that it gets.

pub(crate) mod admission;
mod append;
#[allow(clippy::module_inception)]
mod bridge;
pub(crate) mod expiry;
mod fairness;
pub(crate) mod metrics;
pub(crate) mod missed;
pub(crate) mod poll_deadline;
mod probe;
pub(crate) mod route;
pub(crate) mod spool;

pub use append::EMBEDDED_CLIENT_ID;
pub(crate) use bridge::Bridge;
pub use bridge::{DeviceRoutes, Embedding};
pub use probe::BrokerProbe;

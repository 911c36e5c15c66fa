//! The edge's side of the link. The leader of the topic `__tidemark_link` dials the core and runs both mirrors, and the
//! other brokers of the site reach the core through it.
//!
//! `identity` is the row of that topic, `dial` opens a connection, and `connection` serves it. `visitor` is an edge
//! without a broker, for tests of what a core allows. `managed` has the core's settings, `certificate` that of the
//! site's ports, and `budget` counts bytes.

mod budget;
mod certificate;
mod connection;
mod dial;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod edge_role;
mod health;
mod identity;
mod managed;
mod mirrors;
mod old_data;
mod refusals;
mod visitor;

pub use certificate::placeholder_certificate;
pub(crate) use edge_role::Edge;
pub(crate) use managed::Below;
pub use visitor::Visitor;

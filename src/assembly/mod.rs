//! Assembles the broker, the HTTP bridge, the mirror and the edge link in one process. `tidemark server` does that on
//! the real [`Machine`], and a test or a simulation on one of its own.
//!
//! `bound` opens the ports. `bridge` reads the bridge's settings, `http` connects it to the broker, and `http_host`
//! gives it TLS and logins. `mirror` runs the mirror, and `connector` makes the clients of both. `link` runs the edge
//! link, and `link_host` gives it the broker. `devices` and `mqtt` run on `local_broker`. `probe` says whether the
//! broker has caught up, and `named_metrics` has the series of topics and groups. `mosquitto` adds the ports of a
//! `mosquitto.conf`. `store` writes the recovery points.

mod amqp;
#[allow(clippy::module_inception)]
mod assembly;
pub(crate) mod bound;
mod bridge;
mod connector;
mod devices;
mod gateway_ports;
mod health;
pub(crate) mod http;
pub(crate) mod http_host;
pub(crate) mod link;
mod link_host;
mod local_broker;
mod machine;
mod mirror;
mod mosquitto;
mod mqtt;
mod named_metrics;
mod probe;
mod routes;
mod settings;
mod store;
mod tiering_host;

pub(crate) use assembly::check;
pub use assembly::{Assembly, assemble};
pub use machine::{Machine, Network};
pub(crate) use mosquitto::MOSQUITTO_CONFIG;
pub(crate) use settings::OF_MOSQUITTO;
pub use settings::Settings;

//! Assembles the broker, the HTTP bridge, the mirror and the edge link in one process. `tidemark server` does that on
//! the real [`Machine`], and a test or a simulation on one of its own.
//!
//! `bound` opens the ports. `bridge` reads the bridge's settings, `http` connects it to the broker, and `http_host`
//! gives it TLS and logins. `mirror` runs the mirror, and `connector` makes the clients of both. `link` runs the edge
//! link, and `link_host` gives it the broker. `devices` and `mqtt` run on `local_broker`. `probe` says whether the
//! broker has caught up, and `named_metrics` has the series of topics and groups. `mosquitto` adds the ports of a
//! `mosquitto.conf`. `store` writes the recovery points, and `managed` applies the settings from a core. `outage` sends
//! clients away from a broker that cannot serve, and `repair` plans the moves that replace an absent one. `disk`
//! frees space on a nearly full disk. `routes` runs the routes, and `tables` writes the Iceberg tables.

mod amqp;
mod assembly;
#[doc(hidden)]
pub mod bound;
mod bridge;
#[doc(hidden)]
pub mod byte_rate;
#[doc(hidden)]
pub mod client_file;
mod connector;
#[doc(hidden)]
pub mod dead_letters;
mod devices;
mod disk;
mod gateway_losses;
mod gateway_ports;
mod health;
#[doc(hidden)]
pub mod http;
#[doc(hidden)]
pub mod http_host;
#[doc(hidden)]
pub mod link;
mod link_host;
mod local_broker;
mod machine;
#[doc(hidden)]
pub mod managed;
mod mirror;
#[doc(hidden)]
pub mod mirror_options;
mod mosquitto;
mod mqtt;
mod mqtt_places;
#[doc(hidden)]
pub mod mqtt_rules;
mod named_metrics;
mod outage;
mod probe;
mod repair;
mod routes;
mod settings;
mod site_certificate;
#[doc(hidden)]
pub mod socket;
mod store;
mod tables;
mod tiering_host;

pub use assembly::check;
pub use assembly::{Assembly, assemble};
pub use machine::{Machine, Network};
pub use mosquitto::MOSQUITTO_CONFIG;
pub use settings::OF_MOSQUITTO;
pub use settings::Settings;
use tidemark_client::address;
use tidemark_failure as failure;

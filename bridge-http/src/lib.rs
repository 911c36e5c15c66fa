//! The HTTP bridge: translates HTTP requests into calls of the client library, for devices and scripts that have no
//! Kafka client. It works with any Kafka-compatible cluster.
//!
//! `docs/http.md` is the reference for the routes. [`serve`] accepts connections, `guard` validates their bytes before
//! hyper parses them, and `router` lists the modules that have routes.

mod access;
mod attempts;
mod body;
mod bridge;
mod bulk;
mod cbor;
mod coding;
mod config;
mod console;
mod durable;
mod error;
mod etag;
mod events;
mod format;
mod group_offsets;
mod guard;
mod headers;
mod health;
mod host;
mod identity;
mod input;
mod json_body;
mod keep_alive;
mod media_type;
mod memory_budget;
mod metrics;
mod metrics_server;
mod missed;
mod occupancy;
mod openapi;
mod origin;
mod page;
mod path;
mod percent;
mod poll_deadline;
mod preferences;
mod produce;
mod producers;
mod proxy;
mod query;
mod read_params;
mod reading;
mod replay;
mod report;
mod rest;
mod retention;
mod route;
mod router;
mod schema;
mod server;
mod streams;
mod strict_json;
mod timestamp;
mod upload;

use std::sync::Arc;

pub use access::PassthroughLogins;
pub use config::BridgeConfig;
pub use host::{
    AcceptedConnection, ByteStream, Caller, ConnectionWithLogins, Credential, Host, Identity, LoginFailure, Logins,
    Peers, Tls,
};
pub use metrics_server::{serve_metrics, serve_while_starting};
pub use origin::AllowedOrigin;
pub use proxy::TrustedProxy;
pub use report::ReportAccess;
pub use rest::Dialect;
pub use server::{serve, serve_in};

/// Writes the process's counters in Prometheus' text format, each line ended.
pub type MetricsPage = Arc<dyn Fn() -> String + Send + Sync>;

//! The HTTP bridge: translates HTTP requests into calls of the client library, for devices and scripts that have no
//! Kafka client. It works with any Kafka-compatible cluster.
//!
//! `docs/http.md` is the reference for the routes. A folder imports only those further down in this table.
//!
//! | folder | content |
//! | --- | --- |
//! | `server` | [`serve`], and the table of all routes |
//! | `streams`, `queues`, `devices`, `rest`, `durable`, `admin`, `console` | one API each; none imports another |
//! | `upload` | requests that write a body of any size |
//! | `bridge` | routes, the admission of callers, and the state that handlers work with |
//! | `records` | the formats of records in bodies |
//! | `config` | the settings |
//! | `http` | connections, headers, paths, queries and errors |

mod admin;
mod bridge;
mod config;
mod console;
mod devices;
mod durable;
mod http;
mod iceberg;
mod queues;
mod records;
mod rest;
mod server;
mod streams;
mod upload;

use std::sync::Arc;

pub use bridge::{BrokerProbe, DeviceRoutes, EMBEDDED_CLIENT_ID, Embedding};
pub use config::{BridgeConfig, Dialect, ReportAccess, SchemaRegistry};
pub use http::{origin::AllowedOrigin, proxy::TrustedProxy};
pub use server::{Port, serve, serve_embedded, serve_in, serve_metrics, serve_on, serve_while_starting};
pub use tidemark_gateway::{
    AcceptedConnection, ByteStream, Caller, ConnectionWithLogins, Credential, Host, Identity, LoginFailure, Logins,
    PassthroughLogins, Peers, Tls,
};

/// Writes the process's counters in Prometheus' text format, each line ended.
pub type MetricsPage = Arc<dyn Fn() -> String + Send + Sync>;

//! The Kafka APIs, with one handler for each in `handlers` and one table in `dispatch`.
//!
//! A handler gets a decoded request and its context, checks permissions through `access`, and returns a
//! [`HandlerAction`] with a ready or pending response. Responses are sent in request order. Only appends let the
//! connection read further requests while they wait. `throttle` charges requests to quotas.
//!
//! The dispatcher forwards metadata changes to the controller. `net` handles sockets and frames, and `partition` and
//! `controller` make the decisions.

#![allow(clippy::needless_pass_by_value, reason = "a handler owns its request, whether it keeps parts of it or not")]

mod access;
mod auto_create;
mod await_leaders;
mod between_brokers;
mod config_entry;
mod confinement;
mod context;
mod disk_quota;
mod dispatch;
mod error_code;
mod fetch_session;
mod forward;
mod forwarded;
mod group_topics;
mod handlers;
mod header;
mod health;
mod internal_topic;
mod loggers;
mod login_request;
mod logins;
mod metrics;
mod partition_lookup;
mod peer_request;
mod propagation;
mod recovery;
mod refusal;
mod reply;
mod resource;
mod routes;
mod self_service;
mod send_away;
mod share;
mod tables;
mod throttle;
mod topic;
mod topic_ids;
mod txn_partitions;
mod txn_services;
mod unacknowledged;
mod writable_partition;

#[cfg(test)]
pub(crate) mod tests;

pub use context::{ApiConfig, BrokerServices, ConnectionInfo, ForwardedPort, RequestContext};
pub use dispatch::{DispatchResult, Dispatcher, fuzz_request};
pub use fetch_session::FetchSessions;
pub use forward::{Forward, ForwardError, ForwardFuture};
pub use forwarded::handle_forwarded;
pub use handlers::{manage_devices::DeviceRequest, manage_mqtt::MqttRequest, open_stream::LinkRequest};
pub use health::HealthSources;
pub use internal_topic::InternalTopic;
pub use loggers::{Levels, Loggers, ROOT};
pub use login_request::{LoginRequest, LoginRequestKind, is_sasl_handshake};
#[doc(hidden)]
pub use logins::LoginWatch;
pub use metrics::HandlerMetrics;
pub use refusal::Refusal;
pub use reply::{HandlerAction, Part, Relay, Reply, ReplyFuture, ReplyHeader};
pub use routes::{RouteReport, RouteReporter, RunningRoutes};
pub(crate) use share::serve_queues;
#[doc(hidden)]
pub use tables::{FoundTable, LoadedTable, TableHost};
pub use txn_services::BrokerTxnServices;

//! `tidemark server`: assembles the broker and the HTTP bridge in one process.
//!
//! `command` is the order of things, `settings` puts file and flags into one map, `bound` opens the ports, `bridge` reads the bridge's
//! settings, `http` joins the bridge to the broker, `mirror` copies its topics to another cluster, `signals` waits for the end, `banner`
//! says what there is. Not here: any decision of a broker.
//!
//! `http_host` gives the bridge TLS and logins. `standalone_bridge` is `tidemark bridge`, which runs without a broker.

mod banner;
mod bound;
mod bridge;
mod command;
mod connector;
mod http;
mod http_host;
mod mirror;
mod settings;
mod signals;
mod standalone_bridge;

pub(crate) use command::Server;
pub(crate) use settings::key_value;
pub(crate) use signals::watch as stop_signal;
pub(crate) use standalone_bridge::StandaloneBridge;

//! `tidemark server`: assembles the broker and the HTTP bridge in one process. The broker's logic is in
//! `tidemark_server`.
//!
//! `command` orders startup and shutdown, `settings` merges the file and the flags, and `bound` opens the ports.
//! `bridge` reads the bridge's settings, `http` connects it to the broker, and `http_host` gives it TLS and logins.
//! `mirror` runs the embedded mirror, and `banner` prints the addresses.
//! `standalone_bridge` is `tidemark bridge`, which runs without a broker.

mod banner;
mod bound;
mod bridge;
mod command;
mod connector;
mod http;
mod http_host;
mod mirror;
mod settings;
mod standalone_bridge;

pub(crate) use command::Server;
pub(crate) use standalone_bridge::StandaloneBridge;

//! `tidemark server`: assembles the broker and the HTTP bridge in one process.
//!
//! `command` is the order of things, `settings` puts file and flags into one map, `bound` opens the ports, `bridge` reads the bridge's
//! settings, `http` joins the bridge to the broker, `mirror` copies its topics to another cluster, `signals` waits for the end, `banner`
//! says what there is. Not here: any decision of a broker.

mod banner;
mod bound;
mod bridge;
mod command;
mod connector;
mod http;
mod mirror;
mod settings;
mod signals;

pub(crate) use command::Server;
pub(crate) use settings::key_value;
pub(crate) use signals::watch as stop_signal;

//! `tidemark server` and `tidemark bridge`. `crate::assembly` builds what they run.
//!
//! `command` has the arguments, `flags` turns them into settings, and `banner` prints the addresses.
//! `standalone_bridge` is `tidemark bridge`, which runs without a broker.

mod banner;
mod command;
mod flags;
mod standalone_bridge;

pub(crate) use command::Server;
pub(crate) use standalone_bridge::StandaloneBridge;

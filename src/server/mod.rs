//! `tidemark server` and `tidemark bridge`. `crate::assembly` builds what they run.
//!
//! `command` has the arguments, `flags` turns them into settings, and `banner` prints the addresses.
//! `environment` reads variables, `container` has the defaults of an image, and `systemd` tells that when the broker runs.
//! `standalone_bridge` is `tidemark bridge`, which runs without a broker.

mod banner;
mod check;
mod command;
mod container;
mod environment;
mod flags;
mod mounted;
mod standalone_bridge;
mod systemd;

pub(crate) use command::Server;
pub(crate) use standalone_bridge::StandaloneBridge;

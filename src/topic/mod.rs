//! `tidemark topic`, with one file per subcommand.

mod command;
mod config;
mod create;
mod delete;
mod describe;
mod list;
mod set;

pub(crate) use command::TopicCommand;

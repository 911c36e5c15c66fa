//! `tidemark topic`, with one file per subcommand.

mod alter;
mod command;
mod config;
mod create;
mod delete;
mod describe;
mod list;

pub(crate) use command::TopicCommand;

//! `tidemark topic`, with one file per subcommand.

mod command;
mod compacted_times;
mod config;
mod create;
mod delete;
mod deleted;
mod describe;
mod list;
mod restore;
mod set;
mod setting;

pub(crate) use command::TopicCommand;
pub(crate) use setting::setting;

//! `tidemark group`, with one file per subcommand.

mod command;
mod delete;
mod describe;
mod list;
mod plan;
mod reset;

pub(crate) use command::GroupCommand;

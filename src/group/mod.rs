//! `tidemark group`, with one file per subcommand.

mod command;
mod delete;
mod describe;
mod list;
mod reset;

pub(crate) use command::GroupCommand;

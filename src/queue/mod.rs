//! `tidemark queue`, with one file for each subcommand. `tidemark group` lists, resets and deletes share groups.

mod command;
mod describe;
mod redrive;
mod set;
mod settings;

pub(crate) use command::QueueCommand;

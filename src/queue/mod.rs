//! `tidemark queue`, with one file for each subcommand. `tidemark group reset` moves the start of a queue.

mod command;
mod delete;
mod describe;
mod job;
mod list;
mod redrive;
mod set;
mod settings;
mod work;

pub(crate) use command::QueueCommand;
pub(crate) use set::QueueOptions;
pub(crate) use work::open;

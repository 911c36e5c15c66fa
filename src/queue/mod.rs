//! `tidemark queue`, with one file for each subcommand. `tidemark group reset` moves the start of a queue.

mod command;
mod delete;
mod describe;
mod discard;
mod job;
mod list;
mod peek;
mod place;
mod purge;
mod redrive;
mod set;
mod settings;
mod work;

pub(crate) use command::QueueCommand;
pub(crate) use set::QueueOptions;
pub(crate) use work::open;

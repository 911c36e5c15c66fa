//! `tidemark queue`, with one file for each subcommand. `tidemark group` lists, resets and deletes share groups.

mod command;
mod describe;
mod job;
mod redrive;
mod set;
mod settings;
mod work;

pub(crate) use command::QueueCommand;
pub(crate) use set::{QueueOptions, prepare_dead_letters};
pub(crate) use work::open;

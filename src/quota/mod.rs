//! `tidemark quota`. `rate` parses and formats the values, and `command` has the subcommands.

mod command;
mod rate;

pub(crate) use command::QuotaCommand;
pub(crate) use rate::parse_bytes;
pub(crate) use tidemark_assembly::byte_rate::size as parse_size;

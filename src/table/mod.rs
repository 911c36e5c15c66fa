//! `tidemark table`, with one file per subcommand.

mod command;
mod create;
mod list;

pub(crate) use command::TableCommand;

//! `tidemark route`, with one file per subcommand.

mod add;
mod command;
mod list;

pub(crate) use command::RouteCommand;

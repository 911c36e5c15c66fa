//! `tidemark txn`, with one file per subcommand.

mod abort;
mod command;
mod describe;
mod hanging;
mod list;

pub(crate) use command::TxnCommand;

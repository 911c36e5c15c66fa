//! `tidemark backup`. `tidemark_operations::backup` does the work.

mod clean;
mod command;
mod create;
mod keys;
mod meter;
mod read;
mod restore;
mod source;

pub(crate) use command::BackupCommand;
pub(crate) use meter::Meter;
pub(crate) use restore::open_files;

//! `tidemark store`, and the options of all commands that use a bucket.

mod check;
mod command;
mod options;

pub(crate) use command::StoreCommand;
pub(crate) use options::StoreOptions;

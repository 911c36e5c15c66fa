//! `tidemark store`, and the options of all commands that use a bucket.

mod adopt;
mod check;
mod clean;
mod command;
mod options;
mod repair;
mod status;

pub(crate) use command::StoreCommand;
pub(crate) use options::StoreOptions;

//! `tidemark export`. The crate `tidemark-export` does the work.
//!
//! `command` has the arguments, `single` writes one table, and `follow` repeats an incremental export. `destination`
//! tells files from streams, and `meter` shows the progress.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

mod command;
mod destination;
mod follow;
mod meter;
mod single;

pub(crate) use command::ExportCommand;
pub(crate) use meter::Meter;

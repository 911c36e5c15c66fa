//! `tidemark export`.
//!
//! `command` has the arguments, and `single` writes one table. `directory` exports incrementally, on the state that `files` describes.
//! `local` keeps that state in a directory, and `stored` in a store. `follow` repeats the export.
//! `destination` tells files from streams, `output` writes a file so that it appears complete or not at all, and `meter`
//! shows the progress.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

mod command;
mod destination;
mod directory;
mod files;
mod follow;
mod local;
mod meter;
mod output;
mod single;
mod stored;

pub(crate) use command::ExportCommand;
pub(crate) use meter::Meter;

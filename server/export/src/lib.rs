//! Reads topics as records, summaries and tables, and exports them incrementally. A command or a broker runs this, and
//! the crate is not offered to other programs.
//!
//! `reading` reads one range. `directory` exports in rounds and `part` one partition of a round, on the state that
//! `files` describes. `local` keeps that state in a directory, and `stored` in a store. `draft` writes a file so that it
//! appears complete or not at all. `iceberg` keeps an Iceberg table for a broker.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

mod births;
#[doc(hidden)]
pub mod directory;
#[doc(hidden)]
pub mod draft;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod iceberg;
#[doc(hidden)]
pub mod local;
mod part;
#[doc(hidden)]
pub mod reading;
#[doc(hidden)]
pub mod stored;

use tidemark_failure as failure;
use tidemark_query::{position, time};

//! The retained messages. They follow from the log, so they have the order in which subscribers get them.
//!
//! A `marker` shows that a record is a retained message. `collector` copies such records into a compacted topic, which
//! `retained` holds in memory.

mod collector;
mod early;
mod marker;
mod placement;
#[allow(clippy::module_inception, reason = "the main type of a module is in the file with its name")]
mod retained;
mod window;

pub(crate) use marker::HEADER as PROOF_HEADER;
pub(crate) use placement::Placement;
pub(crate) use retained::{Admission, Retained, decode, key};

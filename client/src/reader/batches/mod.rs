//! Reads the stored batches of any partitions of any topics, and reports the offsets that it cannot read. The topic
//! reader and the group consumer are built on it.
//!
//! `reader` keeps the positions, `requests` decides which requests to send and when to retry, `task` runs them,
//! `outcome` interprets a response, and `gaps` finds the declared gaps in it.

mod gaps;
mod outcome;
#[allow(clippy::module_inception)]
mod reader;
mod requests;
mod task;

pub(super) use outcome::Outcome;
pub(crate) use reader::is_temporary;
pub use reader::{BatchEvent, BatchReader};
pub(super) use requests::FetchKind;

//! Reads partitions by offset or time, without a consumer group or committed offsets.
//!
//! `reader` tracks a position, `fetch` sends the requests, and `fetched` decodes the results.

mod fetch;
mod fetched;
mod leader;
mod limits;
mod partitions;
#[allow(clippy::module_inception)]
mod reader;
mod stored;
#[cfg(test)]
mod tests;

pub(crate) use fetch::{FetchPosition, fetch_from, fetch_once};
pub use fetched::{Batch, Fetched};
pub use limits::{FetchLimits, Isolation};
pub(crate) use partitions::fetch_partitions;
pub use reader::{Reader, ReaderConfig, Start};
pub use stored::{Stored, StoredLimits, StoredPlace};

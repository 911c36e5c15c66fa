//! Reads partitions by offset or time, without a consumer group or committed offsets.
//!
//! ```text
//! topic      a range of a topic as records: cursors, the merge by time, a memory limit
//! batches    any partitions as stored batches: leaders, retries, and what was missed
//! fetch      single requests; `fetched` and `decode` read their results
//! ```
//!
//! `reader`, `partitions`, `leader` and `stored` offer single fetches to callers that keep their own positions.

mod acquired;
mod batches;
mod cursor;
mod decode;
mod digests;
mod fetch;
mod fetched;
mod history;
mod leader;
mod lent;
mod limits;
mod missed;
#[cfg(test)]
mod model;
mod partitions;
#[allow(clippy::module_inception)]
mod reader;
mod shared;
mod single;
mod stored;
#[cfg(test)]
mod tests;
mod topic;

pub(crate) use acquired::AcquiredRecords;
pub(crate) use batches::is_temporary;
pub use batches::{BatchEvent, BatchReader};
pub use cursor::{Cursor, InvalidCursor, Position};
pub use decode::STREAMED_BATCH_BYTES_MAX;
pub(crate) use fetch::fetch_once;
use fetch::{FetchPosition, fetch_from};
pub use fetched::{Batch, Fetched};
#[doc(hidden)]
pub use fetched::{Damage, FetchedRecords};
#[doc(hidden)]
pub use lent::{LentRecord, RawRecord, Visitor};
pub use limits::FetchLimits;
pub use missed::{MissCause, Missed};
pub use reader::{Reader, ReaderConfig, Start};
pub(crate) use shared::SharedReads;
pub use stored::{Stored, StoredLimits, StoredPlace};
pub use topic::{Bound, Event, LogBounds, Next, Order, TopicReader, TopicReaderConfig};

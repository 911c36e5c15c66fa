//! Reads a range of a topic as one sequence of records, and reports those that it cannot get.
//!
//! ```text
//! BatchReader ─► Scan: batches, one decompressor ─► Lane: a window of records ─► Merge ─► TopicReader
//!                └────────────── one of each per partition ─────────────────┘
//! ```
//!
//! A merge by time needs the next timestamp of every partition, but not its data. Above the memory limit, the lanes
//! that are needed last give up their batches and fetch them again, so the order never depends on the limit.
//!
//! `open` resolves the range, `load` does the work between two records, `absorb` applies the responses, and `backward`
//! reads a lane from its end.

mod absorb;
mod backward;
mod config;
mod lane;
mod load;
mod merge;
mod open;
mod reader;
mod scan;

pub use config::{Bound, Order, TopicReaderConfig};
pub use lane::LogBounds;
pub use reader::{Event, Next, TopicReader};

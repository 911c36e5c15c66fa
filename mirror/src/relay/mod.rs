//! Relay mode: copies records to any Kafka-compatible target with ordinary produce requests.
//!
//! The target assigns new offsets. Records and source positions are committed in one transaction, so `read_committed`
//! consumers see each record once. `flow` decides which topics are copied.
//!
//! ```text
//! source ─► fetcher ─► intake ─► batches ─► table (a queue per partition) ─► writer ─► the copies and the `state` topic
//!                                                                              └─► offset_map (translates group offsets)
//! ```
//! `continuity` recognises a source that has lost records. The writer sizes each `write` by `pacing`, and stores
//! `reports`. `status`, `verify` and `seek` work from the `state` topic. `records` reads a range of a partition.

pub(crate) mod batches;
mod comparison;
mod continuity;
pub(crate) mod fetcher;
mod intake;
pub(crate) mod offset_map;
pub(crate) mod pacing;
pub(crate) mod position;
pub(crate) mod records;
mod reports;
pub(crate) mod seek;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod verify;
mod write;
pub(crate) mod writer;

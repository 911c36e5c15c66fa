//! Relay mode: copies records to any Kafka-compatible target with ordinary produce requests.
//!
//! The target assigns new offsets. Records and source positions are committed in one transaction, so `read_committed`
//! consumers see each record once. `flow` decides which topics are copied.
//!
//! ```text
//! source ─► fetcher ─► batches ─► table (a queue per partition) ─► writer ─► target: the copies and the `state` topic
//!                                                                    └─► offset_map (translates group offsets)
//! ```
//! `status`, `verify` and `seek` work from the `state` topic. `cursor` reads committed records one by one.

pub(crate) mod batches;
pub(crate) mod cursor;
pub(crate) mod fetcher;
pub(crate) mod offset_map;
pub(crate) mod position;
pub(crate) mod seek;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod verify;
pub(crate) mod writer;

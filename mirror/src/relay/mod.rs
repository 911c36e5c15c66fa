//! Relay mode: copies records to any Kafka-compatible target with ordinary produce requests.
//!
//! The target assigns new offsets. Records and source positions are committed in one transaction, so `read_committed`
//! consumers see each record once. `flow` decides which topics are copied.
//!
//! ```text
//! source ─► fetcher ─► intake ─► batches ─► table (a queue per partition) ─► writer ─► the copies and the `state` topic
//!                                                                              └─► offset_map (translates group offsets)
//! ```
//! `filter` takes the place of `batches` if only some records are copied. `continuity` recognises a source that has lost records. The writer sizes each `write` by `pacing`, and stores
//! `reports`. `seek` works from the `state` topic, and `records` reads a range of a partition. A `session` is one
//! connected period of a flow, with its `config` and its `clients`.

pub(crate) mod batches;
pub(crate) mod clients;
pub(crate) mod config;
mod continuity;
pub(crate) mod error;
pub(crate) mod fetcher;
pub(crate) mod filter;
mod intake;
pub(crate) mod offset_map;
pub(crate) mod pacing;
pub(crate) mod pattern;
pub(crate) mod position;
pub(crate) mod records;
mod reports;
pub(crate) mod seek;
pub(crate) mod session;
pub(crate) mod state;
pub(crate) mod table;
mod write;
pub(crate) mod writer;

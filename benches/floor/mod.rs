//! The *floor* is the baseline for the benchmarks: the least work that a tokio server can do for librdkafka. A produce
//! verifies the CRC-32C, patches the offset and calls pwrite. A fetch is a header and sendfile. It has no recovery,
//! limits or input checks.
//!
//! With `--sync`, it acknowledges after a group fdatasync of one file for all partitions. That file grows like a real
//! log, since overwriting the same blocks would be unrealistically cheap. With `--journal`, it then syncs a small
//! record in another file, as Tidemark does for large batches. With `--followers`, it also sends the data to
//! two other nodes and acknowledges when two of the three have synced, without terms, elections or catch-up. It runs as
//! a separate process, so that its CPU time can be measured.

#![allow(clippy::disallowed_methods, reason = "the reference server uses the real clock, disk and network")]

mod replicas;
mod server;
mod store;
mod sync;
mod wire;

pub use server::run;

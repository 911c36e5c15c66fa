//! End-to-end tests of compacted topics on one and three brokers, including crashes.

mod alone;
mod internal;
mod keyed;
mod killed;
mod replicated;

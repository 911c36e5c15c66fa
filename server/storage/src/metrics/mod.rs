//! Counters, gauges and histograms for Prometheus, built on `prometheus-client`.
//!
//! Each module registers its own metrics, and the HTTP bridge serves them. The name of a counter ends in `_total` and
//! that of a histogram in `_seconds`. A series is never removed, so label values must come from a fixed set: never use
//! a topic or a client as a label.

mod instruments;
mod log_limit;
mod registry;

pub use instruments::{Counter, Gauge, Histogram};
pub use log_limit::LogLimit;
pub use registry::Registry;

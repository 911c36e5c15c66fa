//! The mirror's metrics, with MirrorMaker 2's names and tags in Prometheus form.

mod encoding;
mod samples;
mod series;

pub use series::{FlowMetrics, Metrics, PartitionMetrics};

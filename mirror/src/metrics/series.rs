//! The handles through which a mirror records its metrics. `encoding` defines the metric names.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_system::{Mutex, MutexGuard};

use super::samples::Samples;
use crate::system::wall_ms;

/// Partitions and checkpoints beyond this number are mirrored without metrics.
const SERIES_MAX: usize = 50_000;

/// Label names with their escaped values: source, target, topic, partition and, for checkpoints, group.
pub(super) type Labels = Vec<(&'static str, String)>;

/// All metrics of a mirror process. Clones share the values.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    pub(super) partitions: Arc<Mutex<BTreeMap<Labels, PartitionMetrics>>>,
    pub(super) checkpoints: Arc<Mutex<BTreeMap<Labels, Samples>>>,
}

/// The metrics of one pair of source and target cluster.
#[derive(Debug, Clone)]
pub struct FlowMetrics {
    metrics: Metrics,
    labels: Labels,
}

/// The metrics of one mirrored partition.
#[derive(Debug, Clone, Default)]
pub struct PartitionMetrics(pub(super) Arc<Mutex<PartitionValues>>);

#[derive(Debug, Clone, Default)]
pub(super) struct PartitionValues {
    pub records: Samples,
    pub bytes: Samples,
    pub record_age_ms: Samples,
    pub replication_latency_ms: Samples,
    pub lag_records: i64,
    pub gap_offsets: i64,
}

impl Metrics {
    /// Returns the metrics that have these values for the labels `source` and `target`.
    pub fn flow(&self, source: &str, target: &str) -> FlowMetrics {
        FlowMetrics { metrics: self.clone(), labels: vec![label("source", source), label("target", target)] }
    }
}

impl FlowMetrics {
    /// Returns the metrics of a partition. As in MirrorMaker 2, `topic` is the name at the target.
    pub fn partition(&self, topic: &str, partition: i32) -> PartitionMetrics {
        let labels = self.labels_of(topic, partition);
        series(&mut lock(&self.metrics.partitions), labels).cloned().unwrap_or_default()
    }

    /// Records how long a consumer group's offset took from being read at the source to being stored at the target.
    pub fn checkpoint(&self, group: &str, topic: &str, partition: i32, latency_ms: i64) {
        let mut labels = self.labels_of(topic, partition);
        labels.push(label("group", group));
        if let Some(samples) = series(&mut lock(&self.metrics.checkpoints), labels) {
            samples.record(latency_ms.max(0) as f64);
        }
    }

    /// Drops all series of a topic that is no longer mirrored.
    pub fn remove_topic(&self, topic: &str) {
        let prefix = [self.labels.as_slice(), &[label("topic", topic)]].concat();
        lock(&self.metrics.partitions).retain(|labels, _| !labels.starts_with(&prefix));
        lock(&self.metrics.checkpoints).retain(|labels, _| !labels.starts_with(&prefix));
    }

    fn labels_of(&self, topic: &str, partition: i32) -> Labels {
        [self.labels.as_slice(), &[label("topic", topic), ("partition", partition.to_string())]].concat()
    }
}

impl PartitionMetrics {
    /// Records that batches were read from the source. `timestamp_ms` is that of the last record, or -1.
    pub fn fetched(&self, timestamp_ms: i64) {
        record_age(&mut lock(&self.0).record_age_ms, timestamp_ms);
    }

    /// Records that the target acknowledged batches. `timestamp_ms` is that of the last record, or -1.
    pub fn copied(&self, records: u64, bytes: u64, timestamp_ms: i64) {
        let mut values = lock(&self.0);
        values.records.record(records as f64);
        values.bytes.record(bytes as f64);
        record_age(&mut values.replication_latency_ms, timestamp_ms);
    }

    /// Sets the number of offsets that remain to be copied.
    pub fn set_lag(&self, records: i64) {
        lock(&self.0).lag_records = records.max(0);
    }

    /// Counts offsets that the source deleted before they were copied.
    pub fn add_gap(&self, offsets: i64) {
        lock(&self.0).gap_offsets += offsets.max(0);
    }
}

fn record_age(samples: &mut Samples, timestamp_ms: i64) {
    if timestamp_ms >= 0 {
        samples.record((wall_ms() - timestamp_ms).max(0) as f64);
    }
}

fn series<T: Default>(all: &mut BTreeMap<Labels, T>, labels: Labels) -> Option<&mut T> {
    if all.len() < SERIES_MAX { Some(all.entry(labels).or_default()) } else { all.get_mut(&labels) }
}

/// Escapes the value, because prometheus-client writes it verbatim and a group id may contain any character.
fn label(name: &'static str, value: &str) -> (&'static str, String) {
    (name, value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

//! The handles through which a mirror records its metrics. `encoding` defines the metric names.

use std::{collections::BTreeMap, sync::Arc};

use tidemark_client::wire::health::HealthSource;
use tidemark_system::{Environment, Mutex};

use super::samples::Samples;
use crate::health::HealthSlots;

/// Partitions and checkpoints beyond this number are mirrored without metrics.
const SERIES_MAX: usize = 50_000;

/// Label names with their values: source, target, topic, partition and, for checkpoints, group.
pub(super) type Labels = Vec<(&'static str, String)>;

/// All metrics of a mirror process. Clones share the values.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    pub(super) partitions: Arc<Mutex<BTreeMap<Labels, PartitionMetrics>>>,
    pub(super) checkpoints: Arc<Mutex<BTreeMap<Labels, Samples>>>,
    pub(crate) health: Arc<HealthSlots>,
}

/// The metrics of one pair of source and target cluster.
#[derive(Debug, Clone)]
pub struct FlowMetrics {
    metrics: Metrics,
    labels: Labels,
    clock: Environment,
}

/// The metrics of one mirrored partition.
#[derive(Debug, Clone, Default)]
pub struct PartitionMetrics(pub(super) Arc<Mutex<PartitionValues>>, Environment);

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
    /// Returns the problems and the losses of the mirrors that use these metrics.
    pub fn health(&self) -> Arc<dyn HealthSource> {
        self.health.clone()
    }
    /// Returns the metrics that have these values for the labels `source` and `target`.
    pub fn flow(&self, source: &str, target: &str) -> FlowMetrics {
        FlowMetrics {
            metrics: self.clone(),
            labels: vec![label("source", source), label("target", target)],
            clock: Environment::default(),
        }
    }
}

impl FlowMetrics {
    /// Sets the clock by which the age of records is measured.
    pub(crate) fn with_clock(self, clock: &Environment) -> Self {
        Self { clock: clock.clone(), ..self }
    }

    /// Returns the metrics of a partition. As in MirrorMaker 2, `topic` is the name at the target.
    pub fn partition(&self, topic: &str, partition: i32) -> PartitionMetrics {
        let labels = self.labels_of(topic, partition);
        let values = series(&mut self.metrics.partitions.lock(), labels).map(|known| known.0.clone());
        PartitionMetrics(values.unwrap_or_default(), self.clock.clone())
    }

    /// Records how long a consumer group's offset took from being read at the source to being stored at the target.
    pub fn checkpoint(&self, group: &str, topic: &str, partition: i32, latency_ms: i64) {
        let mut labels = self.labels_of(topic, partition);
        labels.push(label("group", group));
        if let Some(samples) = series(&mut self.metrics.checkpoints.lock(), labels) {
            samples.record(latency_ms.max(0) as f64);
        }
    }

    /// Drops all series of a topic that is no longer mirrored.
    pub fn remove_topic(&self, topic: &str) {
        let prefix = [self.labels.as_slice(), &[label("topic", topic)]].concat();
        self.metrics.partitions.lock().retain(|labels, _| !labels.starts_with(&prefix));
        self.metrics.checkpoints.lock().retain(|labels, _| !labels.starts_with(&prefix));
    }

    fn labels_of(&self, topic: &str, partition: i32) -> Labels {
        [self.labels.as_slice(), &[label("topic", topic), ("partition", partition.to_string())]].concat()
    }
}

impl PartitionMetrics {
    /// Records that batches were read from the source. `timestamp_ms` is that of the last record, or -1.
    pub fn fetched(&self, timestamp_ms: i64) {
        self.record_age(&mut self.0.lock().record_age_ms, timestamp_ms);
    }

    /// Records that the target acknowledged batches. `timestamp_ms` is that of the last record, or -1.
    pub fn copied(&self, records: u64, bytes: u64, timestamp_ms: i64) {
        let mut values = self.0.lock();
        values.records.record(records as f64);
        values.bytes.record(bytes as f64);
        self.record_age(&mut values.replication_latency_ms, timestamp_ms);
    }

    /// Sets the number of offsets that remain to be copied.
    pub fn set_lag(&self, records: i64) {
        self.0.lock().lag_records = records.max(0);
    }

    /// Counts offsets that the source deleted before they were copied.
    pub fn add_gap(&self, offsets: i64) {
        self.0.lock().gap_offsets += offsets.max(0);
    }

    fn record_age(&self, samples: &mut Samples, timestamp_ms: i64) {
        if timestamp_ms >= 0 {
            samples.record((self.1.now_ms() - timestamp_ms).max(0) as f64);
        }
    }
}

fn series<T: Default>(all: &mut BTreeMap<Labels, T>, labels: Labels) -> Option<&mut T> {
    if all.len() < SERIES_MAX { Some(all.entry(labels).or_default()) } else { all.get_mut(&labels) }
}

fn label(name: &'static str, value: &str) -> (&'static str, String) {
    (name, value.to_owned())
}

//! The names of the mirror's metrics, and their encoding in Prometheus' text format.

use std::fmt;

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, text},
    metrics::MetricType,
    registry::Registry,
};

use super::{
    samples::Samples,
    series::{Labels, Metrics, PartitionValues},
};

/// A name, a help text, and the function that reads the value.
type Definition<T, V> = (&'static str, &'static str, fn(&T) -> V);

const PARTITION_METRICS: [Definition<PartitionValues, f64>; 6] = [
    ("record_count_total", "Records that the target acknowledged", |values| values.records.total),
    ("record_rate", "Records copied per second", |values| values.records.per_second()),
    ("byte_count_total", "Bytes of batches that the target acknowledged", |values| values.bytes.total),
    ("byte_rate", "Bytes copied per second", |values| values.bytes.per_second()),
    ("lag_records", "Offsets that remain to be copied", |values| values.lag_records as f64),
    ("gap_offsets_total", "Offsets deleted at the source before they were copied", |values| values.gap_offsets as f64),
];

const STATISTICS: [Definition<Samples, Option<f64>>; 4] = [
    ("", "last value", |samples| samples.last),
    ("_min", "recent minimum", Samples::min),
    ("_max", "recent maximum", Samples::max),
    ("_avg", "recent average", Samples::average),
];

impl Metrics {
    /// Returns all metrics in Prometheus' text format. The text can be appended to another page of metrics.
    pub fn encode(&self) -> String {
        let mut registry = Registry::with_prefix("tidemark_mirror");
        registry.register_collector(Box::new(self.clone()));
        let mut page = String::new();
        // Writing to a string cannot fail.
        let _ = text::encode_registry(&mut page, &registry);
        page
    }
}

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let partitions: Vec<(Labels, PartitionValues)> =
            self.partitions.lock().iter().map(|(labels, metrics)| (labels.clone(), metrics.0.lock().clone())).collect();
        for (name, help, read) in PARTITION_METRICS {
            encode_family(&mut encoder, name, help, partitions.iter().map(|(labels, values)| (labels, read(values))))?;
        }
        let ages = partitions.iter().map(|(labels, values)| (labels, &values.record_age_ms));
        encode_statistics(&mut encoder, "record_age_ms", "Age of records when the mirror read them", &ages)?;
        let latencies = partitions.iter().map(|(labels, values)| (labels, &values.replication_latency_ms));
        let help = "Age of records when the target acknowledged them";
        encode_statistics(&mut encoder, "replication_latency_ms", help, &latencies)?;
        let help = "Time to store a consumer group's offset at the target";
        encode_statistics(&mut encoder, "checkpoint_latency_ms", help, &self.checkpoints.lock().iter())
    }
}

fn encode_statistics<'a>(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    series: &(impl Iterator<Item = (&'a Labels, &'a Samples)> + Clone),
) -> fmt::Result {
    for (suffix, statistic, read) in STATISTICS {
        let values = series.clone().filter_map(|(labels, samples)| Some((labels, read(samples)?)));
        encode_family(encoder, &format!("{name}{suffix}"), &format!("{help}, {statistic}"), values)?;
    }
    Ok(())
}

fn encode_family<'a>(
    encoder: &mut DescriptorEncoder,
    name: &str,
    help: &str,
    mut values: impl Iterator<Item = (&'a Labels, f64)>,
) -> fmt::Result {
    let kind = if name.ends_with("_total") { MetricType::Counter } else { MetricType::Gauge };
    let mut family = encoder.encode_descriptor(name, help, None, kind)?;
    // Text format 0.0.4 has `_total` in the TYPE line too, and `encode_counter` would append it a second time.
    values.try_for_each(|(labels, value)| family.encode_family(labels)?.encode_gauge(&value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_have_escaped_labels_and_disappear_with_their_topic() {
        let metrics = Metrics::default();
        let flow = metrics.flow("A", "B");
        flow.partition("A.t", 3).copied(5, 100, -1);
        flow.checkpoint("g\"\n", "A.t", 3, 7);
        let page = metrics.encode();
        for line in [
            "# TYPE tidemark_mirror_record_count_total counter",
            r#"tidemark_mirror_record_count_total{source="A",target="B",topic="A.t",partition="3"} 5.0"#,
            r#"tidemark_mirror_checkpoint_latency_ms_max{source="A",target="B",topic="A.t",partition="3",group="g\"\n"} 7.0"#,
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is missing in {page}");
        }
        flow.remove_topic("A.t");
        assert!(!metrics.encode().contains("A.t"));
    }
}

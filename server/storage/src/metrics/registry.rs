//! The registry of a broker's metrics. A lookup takes a lock, so code on a hot path keeps the handle it gets.

use std::{collections::BTreeMap, fmt, sync::Arc};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, text},
    metrics::MetricType,
};
use tidemark_system::Mutex;

use super::instruments::{Counter, Gauge, Histogram};

#[derive(Debug, Clone)]
enum Metric {
    Counter(Counter),
    Gauge(Gauge),
    Histogram(Histogram),
}

impl EncodeMetric for Metric {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        match self {
            // `encode_counter` would append `_total`, as OpenMetrics requires. In format 0.0.4 a sample has the same
            // name as its `# TYPE` line, so counters are registered with the suffix.
            Self::Counter(counter) => encoder.encode_gauge(&counter.get()),
            Self::Gauge(gauge) => encoder.encode_gauge(&gauge.get()),
            Self::Histogram(histogram) => histogram.0.encode(encoder),
        }
    }

    fn metric_type(&self) -> MetricType {
        match self {
            Self::Counter(_) => MetricType::Counter,
            Self::Gauge(_) => MetricType::Gauge,
            Self::Histogram(_) => MetricType::Histogram,
        }
    }
}

/// All series that share a name, by their labels.
#[derive(Debug)]
struct Family {
    help: &'static str,
    kind: MetricType,
    series: BTreeMap<Vec<(String, String)>, Metric>,
}

/// All metrics of a broker. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Registry(Arc<Mutex<BTreeMap<&'static str, Family>>>);

impl Registry {
    /// An empty registry.
    pub fn new() -> Self {
        Self::default()
    }

    fn add(&self, name: &'static str, help: &'static str, labels: &[(&str, &str)], metric: Metric) -> Metric {
        let labels = labels.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let mut families = self.0.lock();
        let family =
            families.entry(name).or_insert(Family { help, kind: metric.metric_type(), series: BTreeMap::new() });
        family.series.entry(labels).or_insert(metric).clone()
    }

    /// Returns the counter with this name and these labels, and registers it on first use.
    pub fn counter(&self, name: &'static str, help: &'static str, labels: &[(&str, &str)]) -> Counter {
        match self.add(name, help, labels, Metric::Counter(Counter::default())) {
            Metric::Counter(counter) => counter,
            _ => Counter::default(),
        }
    }

    /// Returns the gauge with this name and these labels, and registers it on first use.
    pub fn gauge(&self, name: &'static str, help: &'static str, labels: &[(&str, &str)]) -> Gauge {
        match self.add(name, help, labels, Metric::Gauge(Gauge::default())) {
            Metric::Gauge(gauge) => gauge,
            _ => Gauge::default(),
        }
    }

    /// Returns the histogram with this name and these labels, and registers it on first use.
    pub fn histogram(&self, name: &'static str, help: &'static str, labels: &[(&str, &str)]) -> Histogram {
        match self.add(name, help, labels, Metric::Histogram(Histogram::default())) {
            Metric::Histogram(histogram) => histogram,
            _ => Histogram::default(),
        }
    }

    /// Registers a histogram that was made before the registry was known.
    #[doc(hidden)]
    pub fn adopt(&self, name: &'static str, help: &'static str, histogram: Histogram) {
        self.add(name, help, &[], Metric::Histogram(histogram));
    }

    /// Returns the lowest value among the gauges with this name.
    #[doc(hidden)]
    pub fn lowest(&self, name: &str) -> Option<i64> {
        let value = |metric: &Metric| if let Metric::Gauge(gauge) = metric { Some(gauge.get()) } else { None };
        self.0.lock().get(name)?.series.values().filter_map(value).min()
    }

    /// Renders all metrics in the Prometheus text format 0.0.4, sorted by name.
    pub fn render(&self) -> String {
        let mut registry = prometheus_client::registry::Registry::default();
        registry.register_collector(Box::new(self.clone()));
        let mut page = String::new();
        // Writing to a `String` cannot fail.
        let _ = text::encode_registry(&mut page, &registry);
        // Queries match labels as text, and the released bounds are "1" and "10".
        page.replace("{le=\"1.0\"", "{le=\"1\"").replace("{le=\"10.0\"", "{le=\"10\"")
    }
}

impl Collector for Registry {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, family) in self.0.lock().iter() {
            let mut encoder = encoder.encode_descriptor(name, family.help, None, family.kind)?;
            match family.series.first_key_value() {
                Some((labels, metric)) if labels.is_empty() && family.series.len() == 1 => metric.encode(encoder)?,
                _ => {
                    for (labels, metric) in &family.series {
                        metric.encode(encoder.encode_family(labels)?)?;
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_each_kind_once_under_its_name() {
        let registry = Registry::new();
        registry.counter("a_total", "how many", &[("api", "x\"y")]).add(3);
        registry.counter("a_total", "how many", &[("api", "x\"y")]).increment();
        registry.gauge("b", "level", &[]).set(-2);
        registry.histogram("c_seconds", "time", &[]).observe(std::time::Duration::from_micros(60));
        let text = registry.render();
        assert!(text.contains("# TYPE a_total counter\na_total{api=\"x\\\"y\"} 4\n"), "{text}");
        assert!(text.contains("b -2\n"));
        assert!(text.contains("c_seconds_bucket{le=\"0.00005\"} 0\nc_seconds_bucket{le=\"0.0001\"} 1\n"));
        assert!(text.contains("c_seconds_bucket{le=\"1\"} 1\nc_seconds_bucket{le=\"10\"} 1\n"), "{text}");
        assert!(text.contains("c_seconds_count 1\n"));
    }
}

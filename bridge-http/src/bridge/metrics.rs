//! The bridge's metrics. `/metrics` appends them to those of the process.

use std::{fmt, time::Duration};

use prometheus_client::{
    encoding::{EncodeLabelSet, text},
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::{Metric, Registry},
};

/// Clients can send any method, so all others share the label `other`.
const METHODS: [&str; 5] = ["GET", "HEAD", "POST", "PUT", "DELETE"];
/// The upper bounds of the buckets for acknowledgement times.
const BOUNDS_S: [f64; 9] = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.05, 0.25, 1.0, 5.0];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    method: &'static str,
    status: u16,
}

#[derive(Debug)]
pub(crate) struct Counters {
    requests: Family<RequestLabels, Counter>,
    pub(crate) connections: Gauge,
    pub(crate) connections_refused: Counter,
    pub(crate) records_written: Counter,
    pub(crate) bytes_written: Counter,
    pub(crate) records_read: Counter,
    pub(crate) bytes_read: Counter,
    pub(crate) readers_waiting: Gauge,
    pub(crate) event_streams: Gauge,
    acknowledged: Histogram,
    registry: Registry,
}

impl Default for Counters {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("tidemark_http");
        let acknowledged = Histogram::new(BOUNDS_S);
        registry.register("acknowledged_seconds", "Time to write a received record", acknowledged.clone());
        Self {
            requests: register(&mut registry, "requests", "Requests answered"),
            connections: register(&mut registry, "connections", "Open connections"),
            connections_refused: register(&mut registry, "connections_refused", "Connections above the limit"),
            records_written: register(&mut registry, "records_written", "Records acknowledged"),
            bytes_written: register(&mut registry, "bytes_written", "Bytes in the values of acknowledged records"),
            records_read: register(&mut registry, "records_read", "Records sent to readers"),
            bytes_read: register(&mut registry, "bytes_read", "Bytes in responses with records"),
            readers_waiting: register(&mut registry, "readers_waiting", "Readers that wait for records"),
            event_streams: register(&mut registry, "event_streams", "Open event streams"),
            acknowledged,
            registry,
        }
    }
}

fn register<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

impl Counters {
    /// Counts a response.
    pub(crate) fn request(&self, method: &str, status: u16) {
        let method = METHODS.into_iter().find(|name| *name == method).unwrap_or("other");
        self.requests.get_or_create(&RequestLabels { method, status }).inc();
    }

    /// Counts an acknowledged record.
    pub(crate) fn written(&self, bytes: usize, took: Duration) {
        self.records_written.inc();
        self.bytes_written.inc_by(bytes as u64);
        self.acknowledged.observe(took.as_secs_f64());
    }

    /// Appends all metrics in the Prometheus text format 0.0.4.
    pub(crate) fn expose(&self, page: &mut String) {
        let mut encoded = String::new();
        // Writing to a `String` cannot fail.
        let _: fmt::Result = text::encode_registry(&mut encoded, &self.registry);
        // The library writes OpenMetrics, which omits `_total` in the HELP and TYPE lines and writes le="1.0" for
        // le="1".
        let counters = encoded.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"));
        let converted = encoded.replace(".0\"}", "\"}");
        page.push_str(
            &counters.fold(converted, |text, name| text.replace(&format!(" {name} "), &format!(" {name}_total "))),
        );
    }
}

/// Adds to a counter.
pub(crate) fn add(counter: &Counter, more: u64) {
    counter.inc_by(more);
}

/// Raises a gauge by one until it is dropped.
pub(crate) struct GaugeGuard(Gauge);

impl GaugeGuard {
    pub(crate) fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_exposed() {
        let counters = Counters::default();
        counters.request("POST", 201);
        counters.request("PATCH", 405);
        counters.request("GET", 409);
        counters.written(10, Duration::from_millis(2));
        counters.written(30, Duration::from_secs(9));
        let held = GaugeGuard::new(&counters.connections);
        let mut page = String::new();
        counters.expose(&mut page);
        for line in [
            "tidemark_http_requests_total{method=\"POST\",status=\"201\"} 1\n",
            "tidemark_http_requests_total{method=\"other\",status=\"405\"} 1\n",
            "tidemark_http_requests_total{method=\"GET\",status=\"409\"} 1\n",
            "tidemark_http_bytes_written_total 40\n",
            "# TYPE tidemark_http_requests_total counter\n",
            "tidemark_http_acknowledged_seconds_bucket{le=\"1\"} 1\n",
            "tidemark_http_connections 1\n",
            "tidemark_http_acknowledged_seconds_bucket{le=\"0.001\"} 0\n",
            "tidemark_http_acknowledged_seconds_bucket{le=\"0.0025\"} 1\n",
            "tidemark_http_acknowledged_seconds_bucket{le=\"+Inf\"} 2\n",
            "tidemark_http_acknowledged_seconds_sum 9.002\n",
        ] {
            assert!(page.contains(line), "{line} is not in\n{page}");
        }
        drop(held);
        assert_eq!(counters.connections.get(), 0);
    }
}

//! Counters, gauges and histograms. Clones of one share its value.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use prometheus_client::metrics::{counter, gauge, histogram};

/// Upper bounds of the histogram buckets, in seconds.
const BUCKET_BOUNDS: [f64; 14] =
    [0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 1.0, 10.0];

/// A value that only increases.
#[derive(Debug, Clone, Default)]
pub struct Counter(counter::Counter);

impl Counter {
    /// Adds `by`.
    pub fn add(&self, by: u64) {
        self.0.inc_by(by);
    }

    /// Adds one.
    pub fn increment(&self) {
        self.0.inc();
    }

    /// Raises the counter to a total that is counted elsewhere.
    pub fn raise_to(&self, count: u64) {
        self.0.inner().fetch_max(count, Relaxed);
    }

    /// The current value.
    pub fn get(&self) -> u64 {
        self.0.get()
    }
}

/// A value that can increase and decrease.
#[derive(Debug, Clone, Default)]
pub struct Gauge(gauge::Gauge);

impl Gauge {
    /// Adds `by`, which may be negative.
    pub fn add(&self, by: i64) {
        self.0.inc_by(by);
    }

    /// Replaces the value.
    pub fn set(&self, value: i64) {
        self.0.set(value);
    }

    /// The current value.
    pub fn get(&self) -> i64 {
        self.0.get()
    }
}

/// A distribution of durations, with buckets from 50 µs to 10 s.
#[derive(Debug, Clone)]
pub struct Histogram(pub(super) histogram::Histogram);

impl Default for Histogram {
    fn default() -> Self {
        Self(histogram::Histogram::new(BUCKET_BOUNDS))
    }
}

impl Histogram {
    /// Records how long some work takes.
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let (began, result) = (tokio::time::Instant::now(), work());
        self.observe(began.elapsed());
        result
    }

    /// Records one duration.
    pub fn observe(&self, duration: Duration) {
        self.0.observe(duration.as_secs_f64());
    }
}

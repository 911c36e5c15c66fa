//! What all parts use: the cluster, the settings, the metrics and the log.

use std::{fmt, sync::Arc, time::Duration};

use tidemark_gateway::{
    MemoryBudget,
    embedded::{LocalCluster, Metric},
};
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::config::MqttConfig;

/// The memory for incomplete packets that are larger than [`SMALL_PACKET_BYTES`].
const LARGE_PACKETS_BYTES: usize = 128 << 20;
const SMALL_PACKET_BYTES: usize = 32 << 10;
const WARNINGS_MAX: u32 = 20;
const WARNINGS_PERIOD: Duration = Duration::from_secs(10);

pub(crate) struct Services {
    pub cluster: Arc<LocalCluster>,
    pub config: MqttConfig,
    pub metrics: Metrics,
    pub large_packets: MemoryBudget,
    /// The start of the period, and the warnings in it.
    warnings: Mutex<(Instant, u32)>,
}

pub(crate) struct Metrics {
    pub connections: Metric,
    pub closed: Metric,
    pub published: Metric,
    pub refused: Metric,
    pub delivered: Metric,
    pub dropped: Metric,
    pub missed: Metric,
    pub backlog_reads: Metric,
}

impl Services {
    pub fn new(cluster: Arc<LocalCluster>, config: MqttConfig) -> Self {
        let metric = |name, help| cluster.broker.metric(name, help);
        let metrics = Metrics {
            connections: metric("tidemark_mqtt_connections", "open MQTT connections"),
            closed: metric("tidemark_mqtt_connections_refused_total", "connections that the broker refused or closed"),
            published: metric("tidemark_mqtt_published_total", "messages that were committed"),
            refused: metric("tidemark_mqtt_publishes_refused_total", "messages that were refused or not confirmed"),
            delivered: metric("tidemark_mqtt_delivered_total", "messages that were sent to subscribers"),
            dropped: metric(
                "tidemark_mqtt_dropped_total",
                "messages that had expired or were too large for a subscriber",
            ),
            missed: metric(
                "tidemark_mqtt_missed_offsets_total",
                "offsets that were gone before subscribers had read them",
            ),
            backlog_reads: metric("tidemark_mqtt_backlog_reads_total", "fetches for single sessions that were behind"),
        };
        let large_packets = MemoryBudget::new(LARGE_PACKETS_BYTES).exempting(SMALL_PACKET_BYTES);
        Self { cluster, config, metrics, large_packets, warnings: Mutex::new((Instant::now(), 0)) }
    }

    /// Logs a warning. Clients can cause any number of them, so those beyond a limit get the level `debug`.
    pub fn warn(&self, message: fmt::Arguments<'_>) {
        let mut warnings = self.warnings.lock();
        if warnings.0.elapsed() >= WARNINGS_PERIOD {
            *warnings = (Instant::now(), 0);
        }
        warnings.1 += 1;
        match warnings.1 {
            ..WARNINGS_MAX => tracing::warn!("{message}"),
            WARNINGS_MAX => tracing::warn!("{message}; further warnings about MQTT are left out for up to 10 seconds"),
            _ => tracing::debug!("{message}"),
        }
    }
}

//! What all parts use: the cluster, the settings, the metrics and the log.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use tidemark_client::wire::{broker::kind, health::Loss};
use tidemark_jobs::{Audience, Job};
use tidemark_server_gateway::{Arrivals, LocalCluster, MemoryBudget, Metric, Protocol, SharedValues};
use tidemark_system::memory::{self, Pool};

use crate::{
    config::{MqttConfig, MqttOptions},
    former_rules::FormerRules,
    refusal::{Reason, Refusal},
    refused::RefusedClients,
    rules::Rules,
    totals::Totals,
};

/// An incomplete packet above this size needs a reservation.
const SMALL_PACKET_BYTES: usize = 32 << 10;
/// A write fails after this time, which is enough for an election.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);
const BAD_DISK_WAIT: Duration = Duration::from_millis(200);

pub(crate) struct Services {
    pub cluster: Arc<LocalCluster>,
    pub config: MqttConfig,
    pub options: MqttOptions,
    pub metrics: Metrics,
    pub totals: Totals,
    pub is_stopping: AtomicBool,
    pub protocol: Arc<Protocol>,
    pub current_rules: tidemark_system::RwLock<Arc<Rules>>,
    /// Each client shares this while it opens its session, and a change of the rules holds it alone.
    pub opening: tokio::sync::RwLock<()>,
    pub former_rules: FormerRules,
    pub refused_clients: Arc<RefusedClients>,
    pub large_packets: Arc<Arrivals>,
    /// The memory of the messages that wait for subscribers, without their large payloads.
    pub outboxes: MemoryBudget,
    pub payloads: SharedValues,
    /// Acquires the records of shared subscriptions, whose members may never take them.
    pub reading: tidemark_client::Client,
}

pub(crate) struct Metrics {
    pub published: Metric,
    pub refused: Metric,
    pub discarded: Metric,
    pub delivered: Metric,
    pub dropped: Metric,
    pub backlog_reads: Metric,
}

impl Services {
    pub fn new(cluster: Arc<LocalCluster>, config: MqttConfig, options: MqttOptions) -> Self {
        let metric = |name, help| cluster.broker.metric(name, help);
        let protocol = Protocol::new(
            cluster.clone(),
            "MQTT",
            metric("tidemark_mqtt_connections", "open MQTT connections"),
            metric("tidemark_mqtt_connections_refused_total", "connections that the broker refused or closed"),
            metric("tidemark_mqtt_missed_offsets_total", "offsets that were gone before subscribers had read them"),
        );
        let metrics = Metrics {
            published: metric("tidemark_mqtt_published_total", "messages that were committed"),
            refused: metric("tidemark_mqtt_publishes_refused_total", "messages that were refused or not confirmed"),
            discarded: metric("tidemark_mqtt_publishes_dropped_total", "refused messages whose clients were not told"),
            delivered: metric("tidemark_mqtt_delivered_total", "messages that were sent to subscribers"),
            dropped: metric(
                "tidemark_mqtt_dropped_total",
                "messages that had expired, were too large for a subscriber, or exceeded max_queued_messages",
            ),
            backlog_reads: metric("tidemark_mqtt_backlog_reads_total", "fetches for single sessions that were behind"),
        };
        let large_packets = Arrivals::new(memory::share(Pool::Messages), SMALL_PACKET_BYTES);
        let outboxes = MemoryBudget::new(memory::share(Pool::Messages)).exempting(0);
        let refused_clients = Arc::<RefusedClients>::default();
        cluster.broker.add_health_source(Arc::downgrade(&refused_clients) as _);
        Self {
            protocol: Arc::new(protocol),
            current_rules: tidemark_system::RwLock::new(Arc::new(config.rules.clone())),
            opening: Default::default(),
            totals: Totals::default(),
            is_stopping: AtomicBool::new(false),
            former_rules: FormerRules::default(),
            reading: cluster.client.waiting_for_memory(),
            cluster,
            config,
            options,
            metrics,
            refused_clients,
            large_packets,
            payloads: SharedValues::new(MemoryBudget::new(memory::share(Pool::Messages))),
            outboxes,
        }
    }

    pub fn job<'a>(&self, name: &'static str, consequence: impl Into<String>) -> Job<'a> {
        self.cluster.job(name, consequence).telling(Audience::Check(kind::MQTT))
    }

    /// Waits for something that needs the disk. Returns `None` if the disk is bad, and a short wait has not been enough.
    pub async fn unless_disk_is_bad<T>(&self, mut work: impl Future<Output = T> + Unpin) -> Option<T> {
        loop {
            match tokio::time::timeout(BAD_DISK_WAIT, &mut work).await {
                Ok(result) => return Some(result),
                Err(_) if self.cluster.broker.has_bad_disk() => return None,
                Err(_) => {}
            }
        }
    }

    pub fn rules(&self) -> Arc<Rules> {
        self.current_rules.read().clone()
    }

    /// Decides about a refused message whose client cannot be told. Returns whether to go on as if it were committed.
    pub fn drops(&self, client: &dyn fmt::Display, name: &str, refusal: &Refusal) -> bool {
        let drops = self.options.drops_refused && refusal.is_final;
        if drops {
            self.report_dropped(client, name, refusal);
        }
        drops
    }

    pub fn report_dropped(&self, client: &dyn fmt::Display, name: &str, refusal: &Refusal) {
        (self.metrics.discarded)(1);
        self.totals.dropped.add(1);
        self.warn(format_args!("a message of {client} to {name:.200} is dropped: {refusal}"));
    }

    /// Reports a message that was acknowledged somewhere, and that a bridge or a link cannot pass on.
    pub fn report_lost(&self, id: &str, message: String) {
        // An acknowledgement holds until the next minute with such a message.
        self.report_loss(id, self.cluster.now_ms() / 60_000, message);
    }

    /// Another `version` withdraws an acknowledgement.
    pub fn report_loss(&self, id: &str, version: i64, message: String) {
        self.totals.dropped.add(1);
        self.warn(format_args!("{message}"));
        self.cluster.broker.report_loss(Loss { version, ..Loss::new(format!("mqtt-{id}"), message) });
    }

    /// Runs work that blocks on a thread of its own.
    pub async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Result<T, Refusal> {
        let (sender, result) = tokio::sync::oneshot::channel();
        self.cluster.broker.compute(Box::new(|| drop(sender.send(work()))));
        result.await.map_err(|_| Reason::Busy.because("the broker cannot start a thread"))
    }

    /// Splits a name into an edge and the name there, if this core shows its sites.
    pub fn site_of<'a>(&self, name: &'a str) -> Option<(&'a str, &'a str)> {
        let parts = self.options.shows_sites.then(|| name.split_once('/'))?;
        parts.filter(|(site, rest)| !rest.is_empty() && self.cluster.broker.has_edge(site))
    }

    /// Returns whether another broker responds to a request within this time.
    pub async fn responds(&self, broker: i32, within: Duration) -> bool {
        matches!(tokio::time::timeout(within, self.cluster.client.admin().describe_broker(broker)).await, Ok(Ok(_)))
    }

    pub fn warn(&self, message: fmt::Arguments<'_>) {
        self.protocol.warn(message);
    }
}

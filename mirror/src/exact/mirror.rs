//! The mirror's event loop. It starts the requests that are due, many at a time; `outcome` handles their results.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemark_client::{ClientError, MirrorAppendedPartition, wire::health::Loss};
use tokio::{sync::oneshot, time::Instant};

use super::{
    align::{Alignment, Unaligned, align},
    discovery::{Discovery, KnownTopics, discover},
    error::CopyError,
    expiry::RetentionRead,
    fetching::{FETCH_WAIT, Fetch},
    links::CopyHandle,
    partition::{Batches, Generation, Partition, Progress, Stage},
    priority::{Lane, Priority},
    refusal::Refused,
    reporting::Reporter,
    supervision::{QUIET_INTERVAL, Supervision, next_change},
    survey::{SettingsSurvey, Survey},
    topic::{Clusters, Topic},
    window::Window,
};
use crate::{
    backoff, config::MirrorConfig, fetch_size::FetchSize, health::HealthSlot, hold::Holds, metrics::FlowMetrics,
    retention::RetentionWarnings, store::Values,
};

/// The number of topics that are aligned concurrently.
const ALIGNING_MAX: usize = 8;
/// How often all claims are checked. A mirror without new records would not notice otherwise that it was fenced.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A topic's name at the source, and a partition.
pub(super) type Key = (String, i32);

/// The result of a request.
pub(super) enum Event {
    Discovered(Result<Discovery, CopyError>),
    Aligned { partitions: Vec<(Key, Generation)>, result: Result<Alignment, CopyError> },
    Fetched(Fetch),
    KeptOpen,
    FetchEnded { leader: (i32, Priority), partitions: Vec<(Key, Generation)> },
    Prepared { key: Key, generation: Generation, batches: Batches, had_open_transactions: Result<bool, CopyError> },
    GapClosed { key: Key, generation: Generation, copied: Result<i64, CopyError>, aborted_from: Option<i64> },
    Appended { priority: Priority, sent: Vec<(Key, Generation, Progress)>, latency: Duration, response: AppendResponse },
    Surveyed(Survey),
    SettingsSurveyed(SettingsSurvey),
    RetentionRead(RetentionRead),
    Reported(Reporter),
    Released((String, Result<(), ClientError>)),
    Stopped { topic: String, result: Result<(), ClientError> },
}

pub(super) type AppendResponse = Result<Vec<MirrorAppendedPartition>, ClientError>;

/// Copies topics from one cluster to another until it is dropped. Topics are keyed by their name at the source.
pub(super) struct Mirror {
    pub clusters: Arc<Clusters>,
    pub config: MirrorConfig,
    pub supervision: Option<Supervision>,
    pub metrics: FlowMetrics,
    pub health: HealthSlot,
    pub topics: BTreeMap<String, Topic>,
    pub partitions: BTreeMap<Key, Partition>,
    /// The topics whose claim the next discovery checks.
    pub unconfirmed: BTreeSet<String>,
    pub refused: BTreeMap<String, Refused>,
    /// How often this process has taken a topic back from another.
    pub takeovers: HashMap<String, u32>,
    /// The copies that were stopped since the last discovery. One that is still running must not confirm them.
    pub stopped: Vec<CopyHandle>,
    pub lanes: [Lane; 2],
    /// When the idle connections for high priority were last used.
    pub kept_open: Instant,
    /// How long the source last took to list its topics.
    pub source_round_trip: Duration,
    /// The connections that the source's client had lost when the partitions were last aligned for that reason.
    pub source_connections_lost: u64,
    pub holds: Holds,
    pub retention_warnings: RetentionWarnings,
    /// The reports about topics that are not being copied, until the reporter takes them.
    pub farewells: Values,
    /// The losses of the source topics that were deleted before their copies were known to be complete.
    pub deleted_sources: BTreeMap<String, Loss>,
    /// `None` while reports are being stored.
    pub reporter: Option<Reporter>,
    /// The number of fetches in flight, by source broker and priority.
    pub fetches: HashMap<(i32, Priority), usize>,
    /// The fetches that wait for minutes, each with its source broker. One ends when its sender is dropped.
    pub waiting_fetches: Vec<((i32, Priority), oneshot::Sender<()>)>,
    pub aligning: usize,
    /// `None` while a discovery is running.
    pub discovery_due: Option<Instant>,
    /// The last error of a discovery, which is not logged again.
    pub discovery_error: Option<CopyError>,
    /// `None` while a survey is running.
    pub survey_due: Option<Instant>,
    /// `None` while the settings are being read.
    pub settings_due: Option<Instant>,
    pub check_due: Instant,
    /// When the first discovery succeeded.
    pub first_discovery: Option<Instant>,
    requests: FuturesUnordered<BoxFuture<'static, Event>>,
    /// Rotates the partitions in a fetch, because a broker fills the response in order.
    pub rotation: usize,
    /// Consecutive failures to reach a cluster, and the end of the current backoff.
    connection_failures: u32,
    pub backoff_until: Instant,
}

impl Mirror {
    pub fn new(clusters: Arc<Clusters>, config: MirrorConfig, supervision: Option<Supervision>) -> Self {
        let now = Instant::now();
        let metrics = match &config.aliases {
            Some((source, target)) => config.metrics.flow(source, target),
            None => config.metrics.flow(&clusters.source_id, &clusters.target_id),
        };
        let metrics = metrics.with_clock(clusters.environment());
        Self {
            clusters,
            metrics,
            health: config.metrics.health.slot(),
            topics: BTreeMap::new(),
            partitions: BTreeMap::new(),
            unconfirmed: BTreeSet::new(),
            refused: BTreeMap::new(),
            stopped: Vec::new(),
            lanes: [Default::default(), config.bandwidth.clone()].map(|bandwidth| Lane {
                window: Window::new(config.unacknowledged_bytes_max),
                fetch_size: FetchSize::default(),
                bandwidth,
            }),
            kept_open: now,
            takeovers: HashMap::new(),
            source_round_trip: Duration::ZERO,
            source_connections_lost: 0,
            holds: Holds::default(),
            retention_warnings: RetentionWarnings::default(),
            farewells: Values::new(),
            deleted_sources: BTreeMap::new(),
            settings_due: Some(now + config.report),
            reporter: Some(Reporter::default()),
            fetches: HashMap::new(),
            waiting_fetches: Vec::new(),
            supervision,
            aligning: 0,
            first_discovery: None,
            discovery_due: Some(now),
            discovery_error: None,
            survey_due: Some(now + FETCH_WAIT),
            check_due: now + CHECK_INTERVAL,
            requests: FuturesUnordered::new(),
            rotation: 0,
            connection_failures: 0,
            backoff_until: now,
            config,
        }
    }

    /// Copies until one of the clusters is replaced by another.
    pub async fn run(&mut self) {
        loop {
            let due = self.start_due_requests(Instant::now());
            let may_look_again = self.discovery_due.and(self.settings_due).is_some();
            tokio::select! {
                Some(event) = self.requests.next(), if !self.requests.is_empty() => match event {
                    Event::Discovered(Ok(found)) if found.is_cluster_replaced => break,
                    event => self.handle(event),
                },
                () = next_change(&mut self.supervision), if may_look_again => self.look_again(Instant::now()),
                () = tokio::time::sleep_until(due) => {}
            }
        }
        self.topics.values().for_each(|topic| self.metrics.remove_topic(&topic.copy.name));
    }

    /// Tells `status` and any process on standby that this process no longer feeds its copies.
    pub fn record_exit(self) -> impl Future<Output = ()> {
        let store = self.clusters.store.clone();
        let exits = self.topics.values().map(|topic| (store.keys(topic.copy.id).exit(), topic.copy.epoch.into()));
        let exits: Values = exits.chain(self.farewells.clone()).collect();
        async move {
            if let Err(error) = store.write_all(exits).await {
                tracing::debug!(%error, "the exit could not be stored at the target");
            }
        }
    }

    /// Starts the requests that are due, and returns when the next one will be.
    fn start_due_requests(&mut self, now: Instant) -> Instant {
        self.check_source_connections();
        self.start_surveys(now);
        self.start_release();
        let latest = self.survey_due.into_iter().chain(self.settings_due).fold(now + self.config.refresh, Instant::min);
        if now < self.backoff_until {
            return latest.min(self.backoff_until);
        }
        if self.discovery_due.is_some_and(|due| due <= now) {
            self.start_discovery(now);
        }
        self.start_alignments(now);
        let throttled_until = self.start_lanes().map(|delay| now + delay);
        let alignments = self.partitions.values().filter_map(|partition| match partition.stage {
            Stage::Due(due) if self.aligning < ALIGNING_MAX => Some(due),
            _ => None,
        });
        alignments.chain(self.discovery_due).chain(throttled_until).fold(latest, Instant::min)
    }

    pub fn start(&mut self, request: impl Future<Output = Event> + Send + 'static) {
        self.requests.push(request.boxed());
    }

    pub fn partitions_of(&self, topic: &str) -> impl Iterator<Item = (i32, &Partition)> {
        let keys = (topic.to_owned(), 0)..(topic.to_owned(), i32::MAX);
        self.partitions.range(keys).map(|((_, index), partition)| (*index, partition))
    }

    fn start_discovery(&mut self, now: Instant) {
        self.discovery_due = None;
        if self.check_due <= now {
            self.check_due = now + if self.supervision.is_some() { QUIET_INTERVAL } else { CHECK_INTERVAL };
            self.unconfirmed.extend(self.topics.keys().cloned());
        }
        let clusters = self.clusters.clone();
        let known = KnownTopics {
            config: self.config.clone(),
            takeovers: self.takeovers.clone(),
            is_supervised: self.supervision.is_some(),
            is_first: self.first_discovery.is_none(),
            topics: self.topics.clone(),
            unconfirmed: self.unconfirmed.clone(),
            refused: self.refused.clone(),
        };
        self.start(async move { Event::Discovered(discover(&clusters, known).await) });
    }

    fn start_alignments(&mut self, now: Instant) {
        let is_due = |partition: &Partition| matches!(partition.stage, Stage::Due(due) if due <= now);
        while self.aligning < ALIGNING_MAX {
            let due = self.partitions.iter().filter(|(_, partition)| is_due(partition));
            let next = due.min_by_key(|(_, partition)| partition.priority as usize);
            let Some(topic) = next.and_then(|((name, _), _)| self.topics.get(name)).cloned() else { return };
            let (mut partitions, mut unaligned, priority) =
                (Vec::new(), Vec::new(), self.priority_of(&topic.source.name));
            let topic = Topic { priority, ..topic };
            self.clusters.links.set_priority(&topic.copy, priority);
            for (key, partition) in &mut self.partitions {
                if key.0 == topic.source.name && is_due(partition) {
                    (partition.stage, partition.priority, partition.is_aligning) = (Stage::Busy, priority, true);
                    partitions.push((key.clone(), partition.generation));
                    let (history, budget) = (partition.history.clone(), partition.budget.clone());
                    unaligned.push(Unaligned {
                        index: key.1,
                        history,
                        has_known_records: partition.has_known_records,
                        budget,
                    });
                }
            }
            self.aligning += 1;
            let clusters = self.clusters.clone();
            self.start(async move { Event::Aligned { partitions, result: align(&clusters, &topic, unaligned).await } });
        }
    }

    /// Starts a backoff with jitter because a cluster is unreachable. Requests that fail together count once.
    pub fn back_off(&mut self, error: &str) {
        let now = Instant::now();
        if now < self.backoff_until {
            return;
        }
        if self.connection_failures == 0 {
            tracing::warn!(error, "a cluster is unreachable; the mirror keeps retrying");
        }
        self.connection_failures = self.connection_failures.saturating_add(1);
        self.backoff_until = now + backoff::pause(self.connection_failures, self.clusters.environment());
    }

    /// Ends the backoff after both clusters have responded.
    pub fn end_backoff(&mut self) {
        if std::mem::take(&mut self.connection_failures) > 0 {
            tracing::info!("both clusters are reachable again");
            self.backoff_until = Instant::now();
        }
    }
}

//! The controller's state, and the commit path from metadata records to a new image.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64},
    },
};

use tidemark_system::Mutex as StdMutex;
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use super::{
    error::ControllerError,
    features,
    handle::{ImageHandle, ImageListener, Publisher},
    log::{CommittedRange, MetadataLog},
    peers::{NoPeers, Peers},
    producer_ids::ProducerIdBlock,
    quorum::Quorum,
    role::{Role, RolePeriod},
    sessions::Sessions,
    transfers::InFlight,
};
use crate::{
    liveness::{Liveness, Peer},
    metadata::{Image, MetadataRecord, topic_config::BrokerDefaults},
    os::{clock::Clock, random::Random},
};

/// The settings of the controller.
#[derive(Debug, Clone)]
pub struct ControllerConfig {
    /// The id of this broker.
    pub node_id: i32,
    /// Checks a key and a value of a broker setting that a part outside the broker applies at run time.
    pub check_setting: fn(&str, &str) -> Result<(), String>,
    /// Checks what a topic says about its payloads.
    #[doc(hidden)]
    pub open_clock: tidemark_wire::payload::OpenClock,
    /// `num.partitions`.
    pub default_partitions: i32,
    /// A topic that gets one partition instead, because all its records must keep their order.
    pub ordered_topic: Option<&'static str>,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// The largest total number of partitions.
    pub partitions_max: usize,
    /// The largest number of replicas on one broker, not counting partitions with a single replica.
    pub replicas_per_broker_max: usize,
    /// The broker's own settings, which topics inherit.
    pub broker_defaults: BrokerDefaults,
    /// `broker.session.timeout.ms`: a broker that sends no request for this long is fenced.
    pub session_timeout_ms: i64,
    /// `leader.imbalance.check.interval.seconds`, in milliseconds; `auto.leader.rebalance.enable=false` is `None`.
    pub balance_interval_ms: Option<i64>,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub snapshot_bytes: u64,
}

/// Kafka's default of `broker.session.timeout.ms`.
pub const SESSION_TIMEOUT_MS: i64 = 9000;
/// Kafka's default of `metadata.log.max.record.bytes.between.snapshots`.
pub const SNAPSHOT_BYTES: u64 = 20 << 20;
/// Kafka's default of `leader.imbalance.check.interval.seconds`, in milliseconds.
pub const BALANCE_INTERVAL_MS: i64 = 300_000;

/// Validates and commits changes of the metadata.
pub struct Controller {
    pub(super) config: ControllerConfig,
    pub(super) image: ImageHandle,
    pub(super) random: Random,
    pub(super) producer_ids: Mutex<ProducerIdBlock>,
    pub(super) log: Box<dyn MetadataLog>,
    pub(super) peers: Arc<dyn Peers>,
    liveness: Liveness,
    pub(super) repair: tidemark_system::Mutex<super::repair::Progress>,
    pub(super) role_period: watch::Sender<RolePeriod>,
    /// Set when the controlled shutdown of this broker begins.
    #[doc(hidden)]
    pub is_stopping: watch::Sender<bool>,
    /// The change lock, which is held from the validation of a change to its commit.
    pub(super) change_lock: Mutex<()>,
    pub(super) in_flight: Arc<InFlight>,
    pub(super) publisher: Publisher,
    /// The bytes committed since the last snapshot. If other controllers wrote the log, it starts as the log's size.
    pub(super) since_snapshot: AtomicU64,
    sessions: StdMutex<Sessions>,
    started: Instant,
    /// Dates losses and breaks.
    clock: Option<Clock>,
    /// The offset of the metadata at which Tidemark's own topics needed no change.
    pub(super) grown_at: AtomicI64,
}

impl fmt::Debug for Controller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Controller").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Controller {
    /// Creates a controller for the image that was replayed from the log. It acts for a single broker until
    /// [`Self::in_cluster`] is called.
    pub fn new(
        config: ControllerConfig,
        image: ImageHandle,
        random: Random,
        log: Box<dyn MetadataLog>,
        listener: Box<dyn ImageListener>,
    ) -> Self {
        Self {
            sessions: StdMutex::new(Sessions::new(config.session_timeout_ms)),
            publisher: Publisher::new(image.clone(), listener),
            producer_ids: Mutex::new(ProducerIdBlock::default()),
            peers: Arc::new(NoPeers),
            liveness: Liveness::default(),
            repair: Default::default(),
            role_period: watch::Sender::new(RolePeriod::ALONE),
            is_stopping: watch::Sender::new(false),
            change_lock: Mutex::new(()),
            in_flight: Arc::default(),
            since_snapshot: AtomicU64::new(log.size_bytes()),
            started: Instant::now(),
            clock: None,
            grown_at: AtomicI64::new(-1),
            config,
            image,
            random,
            log,
        }
    }

    /// Makes the controller part of a cluster. It makes no changes until [`Self::set_role`] activates it.
    #[must_use]
    pub fn in_cluster(mut self, peers: Box<dyn Peers>) -> Self {
        self.peers = peers.into();
        self.set_role(Role::Observer { leader: None });
        self
    }

    /// Makes the controller follow this view of the brokers.
    #[doc(hidden)]
    pub fn following(self, liveness: Liveness) -> Self {
        Self { liveness, ..self }
    }

    /// Returns this broker's view of the others and of itself.
    #[doc(hidden)]
    pub fn liveness(&self) -> &Liveness {
        &self.liveness
    }

    /// Returns the latest image.
    pub fn image(&self) -> Arc<Image> {
        self.image.load()
    }

    /// Returns the handle for reading the latest image and waiting for an offset.
    pub fn image_handle(&self) -> &ImageHandle {
        &self.image
    }

    /// Returns the id of this broker.
    pub fn node_id(&self) -> i32 {
        self.config.node_id
    }

    /// Returns the settings that topics inherit.
    pub fn broker_defaults(&self) -> &BrokerDefaults {
        &self.config.broker_defaults
    }

    /// Returns this broker's `num.partitions` and `default.replication.factor`.
    pub fn topic_defaults(&self) -> (i32, i16) {
        (self.config.default_partitions, self.config.default_replication_factor)
    }

    /// Returns the state of the metadata log's replicas.
    pub fn quorum(&self) -> Quorum {
        self.log.quorum()
    }

    /// Commits records and publishes the resulting image. The caller must hold the change lock.
    pub(super) async fn commit(&self, records: &[MetadataRecord]) -> Result<(), ControllerError> {
        if records.is_empty() {
            return Ok(());
        }
        let records = &*self.with_undo(records);
        let committed = self.propose(records).await?;
        if !self.publisher.apply(committed.base_offset, records, committed.next_offset) {
            // The task that follows the log has not applied all earlier batches yet.
            self.image.reached(committed.next_offset).await;
        }
        self.count_towards_snapshot(records);
        self.snapshot_if_due().await;
        Ok(())
    }

    /// Appends records to the log, unless a broker that the cluster's level admits could not read one of them.
    pub(super) async fn propose(&self, records: &[MetadataRecord]) -> Result<CommittedRange, ControllerError> {
        features::check_level(&self.image.load(), records)?;
        Ok(self.log.propose(records).await?)
    }

    /// Applies a committed batch that another controller proposed. Batches must arrive in log order, and repeating one
    /// has no effect.
    ///
    /// Returns false if the batch was not applied because earlier batches are missing.
    pub fn apply_committed(&self, base_offset: i64, records: &[MetadataRecord], next_offset: i64) -> bool {
        self.publisher.apply(base_offset, records, next_offset)
    }

    /// Sets the clock that dates losses and breaks.
    #[doc(hidden)]
    pub fn with_clock(self, clock: Clock) -> Self {
        Self { clock: Some(clock), ..self }
    }

    pub(super) fn wall_ms(&self) -> i64 {
        self.clock.as_ref().map_or(0, Clock::wall_ms)
    }

    /// Returns the milliseconds since the controller was created. Sessions must not depend on the wall clock.
    pub(super) fn now_ms(&self) -> i64 {
        i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX)
    }

    pub(super) fn sessions(&self) -> tidemark_system::MutexGuard<'_, Sessions> {
        self.sessions.lock()
    }

    pub(super) fn restart_sessions(&self) {
        self.sessions().restart(&self.image.load(), self.now_ms());
    }

    /// Returns the brokers that must get no leadership, because they are shutting down or failing.
    pub(super) fn leaving(&self) -> BTreeSet<i32> {
        let view = self.liveness.view();
        let mut leaving = self.sessions().leaving();
        // After this broker's own freeze, the others miss it without being at fault.
        let is_excused = |peer: &Peer| view.is_given_up && peer.misses_us && !peer.is_impaired();
        leaving.extend(view.peers_that(|peer| peer.is_failing() && !is_excused(peer)));
        leaving.extend(view.own.impairment.map(|_| self.config.node_id));
        leaving
    }
}

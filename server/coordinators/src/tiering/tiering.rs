//! The settings and the shared state of tiering.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, Weak, atomic::AtomicU64},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_jobs::{Audience, Runner};
use tidemark_store::{SharedStore, StoreConfig, StoreError};
use tidemark_system::Mutex;
use tidemark_wire::{broker::kind, lifetime::DELETE_DELAY, tiering::AlterStoreRequest};
use tokio::sync::{Notify, Semaphore, watch};
use uuid::Uuid;

use super::{
    TieringHost,
    generation::Claim,
    schedule::{Led, PARTITIONS_JOB},
    status::{Activity, Status},
};
use crate::{
    controller::{Controller, ControllerError},
    metadata::topic_config::ValueSource,
    os::{clock::Clock, disk::SharedDisk, jobs::Jobs, random::Random},
    partition::{AppendError, FetchError, Partitions},
    raft::{ReplicaError, ReplicaKey, Storage},
    remote::{CacheConfig, RateLimit, SLICE_BYTES, SliceCache},
};

// These settings can change while the broker runs.
#[doc(hidden)]
pub const TOPIC_PATTERNS: &str = "tidemark.remote.topics";
#[doc(hidden)]
pub const UPLOAD_RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
#[doc(hidden)]
pub const DOWNLOAD_RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";

/// The settings of a broker's store.
#[derive(Debug, Clone)]
pub struct TieringConfig {
    /// Where it is.
    pub store: StoreConfig,
    /// The store, if the program has opened it already.
    pub opened: Option<SharedStore>,
    /// `tidemark.remote.topics`.
    pub topics: String,
    /// `tidemark.remote.upload.ms`.
    pub upload_ms: i64,
    /// `tidemark.remote.cache.bytes`.
    pub cache_bytes: u64,
    /// `tidemark.remote.delete.delay.ms`.
    pub delete_delay: Duration,
    /// `tidemark.remote.recovery.ms`.
    pub recovery_interval: Option<Duration>,
    /// The bytes per second to the store.
    pub upload_rate: u64,
    /// The bytes per second from it.
    pub download_rate: u64,
}

/// Why a piece of work has not been done. It is tried again in every case.
#[derive(Debug, Clone, thiserror::Error)]
#[doc(hidden)]
pub enum TieringError {
    /// This concerns all partitions.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// This concerns one partition, or one request.
    #[error("{0}")]
    Other(String),
    /// This passes by itself.
    #[error("the cluster is changing its leaders or its generation")]
    Changing,
}

impl From<AppendError> for TieringError {
    fn from(error: AppendError) -> Self {
        if matches!(error, AppendError::NotLeader) { Self::Changing } else { Self::Other(error.to_string()) }
    }
}

impl From<FetchError> for TieringError {
    fn from(error: FetchError) -> Self {
        if matches!(error, FetchError::NotLeader) { Self::Changing } else { Self::Other(error.to_string()) }
    }
}

impl From<ReplicaError> for TieringError {
    fn from(error: ReplicaError) -> Self {
        AppendError::from(error).into()
    }
}

impl From<ControllerError> for TieringError {
    fn from(error: ControllerError) -> Self {
        tracing::debug!(%error, "the metadata of the store cannot be changed at the moment");
        Self::Changing
    }
}

pub(super) type Result<T = (), E = TieringError> = std::result::Result<T, E>;

/// What tiering needs from the rest of the broker.
#[doc(hidden)]
pub struct Parts {
    pub disk: SharedDisk,
    pub storage: Arc<Storage>,
    pub partitions: Arc<Partitions>,
    pub controller: Arc<Controller>,
    pub clock: Clock,
    pub random: Random,
}

/// A broker's work on its store.
#[derive(Debug)]
pub struct Tiering {
    pub(super) config: TieringConfig,
    pub(super) store: SharedStore,
    pub(super) storage: Arc<Storage>,
    pub(super) partitions: Arc<Partitions>,
    pub(super) controller: Arc<Controller>,
    pub(super) clock: Clock,
    pub(super) random: Random,
    pub(super) cache: Arc<SliceCache>,
    /// Reads and checks the batches of new slices.
    pub(super) jobs: Jobs,
    pub(super) upload_memory: Semaphore,
    pub(super) upload_rate: RateLimit,
    pub(super) uploaded_bytes: AtomicU64,
    /// The id of the data directory, and what tells it from a copy.
    pub(super) directory: (Uuid, String),
    pub(super) claim: tokio::sync::Mutex<Claim>,
    /// The generations whose markers a restore has found.
    pub(super) found_generations: Mutex<BTreeSet<u64>>,
    pub(super) request: watch::Sender<AlterStoreRequest>,
    pub(super) led: Mutex<BTreeMap<ReplicaKey, Led>>,
    pub(super) status: Mutex<Status>,
    pub(super) host: OnceLock<Weak<dyn TieringHost>>,
}

impl Tiering {
    /// Lets the partitions read from the store. The call blocks on the disk, but sends no request.
    #[doc(hidden)]
    pub fn new(config: &TieringConfig, parts: Parts) -> std::result::Result<Arc<Self>, StoreError> {
        let Parts { disk, storage, partitions, controller, clock, random } = parts;
        let store = config.opened.clone().map_or_else(|| tidemark_store::open(&config.store), Ok)?;
        let of_cache = CacheConfig {
            disk,
            data_dir: storage.dir().to_owned(),
            bytes: config.cache_bytes,
            reserve_bytes: storage.reserve_bytes(),
            margin_bytes: storage.free_space().sizes().margin_bytes(),
            jobs: Jobs::new("store-cache", 2),
        };
        let cache = SliceCache::new(store.clone(), of_cache, RateLimit::new(config.download_rate));
        partitions.read_slices_from(cache.clone());
        Ok(Arc::new(Self {
            config: config.clone(),
            jobs: Jobs::new("store-upload", 1),
            upload_memory: Semaphore::new(2 * SLICE_BYTES as usize),
            upload_rate: RateLimit::new(config.upload_rate),
            uploaded_bytes: AtomicU64::new(0),
            directory: (storage.properties().directory_uuid().unwrap_or_default(), storage.identity()),
            claim: Claim::new(storage.boot_epoch(), random.u64()).into(),
            found_generations: Mutex::default(),
            request: watch::Sender::default(),
            led: Mutex::default(),
            status: Mutex::default(),
            host: OnceLock::new(),
            store,
            storage,
            partitions,
            controller,
            clock,
            random,
            cache,
        }))
    }

    /// Never returns.
    #[doc(hidden)]
    pub fn run(self: Arc<Self>, jobs: Runner) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let tick = self.tick();
            // `status` reports the failures of these jobs together, because an outage of the store fails them all.
            let job = |name| {
                jobs.job(name, "the work on the store fails").telling(Audience::Nobody).retrying(5 * tick, 5 * tick)
            };
            let planned = Notify::new();
            let topics = jobs.job("store-topics", "the topics of tidemark.remote.topics are not tiered");
            let topics = topics.telling(Audience::Check(kind::STORE)).woken_by(self.controller.image_handle().follow());
            let cluster = job("store-cluster").finally(|| async { self.note(Activity::Cluster, &Ok(())) }.boxed());
            tokio::join!(
                job(PARTITIONS_JOB).every(tick).run(|| self.plan_all().map(|()| planned.notify_one())),
                self.work_on_partitions(&planned, &jobs),
                job("store-disk").every(tick).run(|| self.watch_disk()),
                job("store-generation").every(tick).run_with(|| None, |last, _| self.watch_generation(last).boxed()),
                topics.owned_by(self.controller.while_active()).pausing(tick).run(|| self.tier_topics()),
                cluster
                    .owned_by(self.controller.while_active())
                    .every(tick)
                    .run_with(Vec::new, |cleared, _| self.keep_cluster(cleared).boxed()),
                job("store-retention")
                    .woken_by(&self.partitions.retention_applied)
                    .run(|| self.apply_local_retention()),
                job("store-damage")
                    .every(tick)
                    .retrying(tick, tick)
                    .run_with(BTreeMap::new, |ages, _| self.watch_damage(ages).boxed()),
                job("store-snapshots").every(tick).run(|| self.prepare_snapshots()),
            );
        })
    }

    /// Returns the settings.
    pub fn config(&self) -> &TieringConfig {
        &self.config
    }

    /// Returns the store.
    pub fn store(&self) -> &SharedStore {
        &self.store
    }

    /// Subscribes to the requests that the program must send to the controller. One that fails is asked for again.
    pub fn requests(&self) -> watch::Receiver<AlterStoreRequest> {
        self.request.subscribe()
    }

    /// Returns the time between two looks at the partitions and at the metadata.
    pub fn tick(&self) -> Duration {
        Duration::from_millis(self.config.upload_ms.clamp(20, 1000) as u64)
    }

    pub(super) fn is_controller(&self) -> bool {
        self.controller.active_controller() == Some(self.controller.node_id())
    }

    /// Whether the delay of deletions has passed since a time. It never has while the clock cannot be trusted.
    pub(super) fn has_waited_since(&self, since_ms: i64) -> bool {
        self.partitions.expiry_ms().is_some_and(|now_ms| now_ms.saturating_sub(since_ms) >= self.delete_delay_ms())
    }

    /// Returns the longest delay in any file. Unless somebody has chosen one, it lasts while a deletion can be undone.
    pub(super) fn delete_delay_ms(&self) -> i64 {
        let image = self.controller.image();
        let of_cluster = self.controller.default_of(&image, &DELETE_DELAY);
        let least = if of_cluster.source == ValueSource::Default {
            self.controller.undo_ms(&image)
        } else {
            of_cluster.text.parse().ok()
        };
        i64::try_from(self.config.delete_delay.as_millis()).unwrap_or(i64::MAX).max(least.unwrap_or(0))
    }

    /// Returns a partition's name for messages.
    pub(super) fn name_of(&self, (topic_id, index): ReplicaKey) -> String {
        let image = self.controller.image();
        format!(
            "{}-{index}",
            image.topic_by_id(topic_id).map_or_else(|| topic_id.to_string(), |topic| topic.name.clone())
        )
    }
}

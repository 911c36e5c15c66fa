//! The registry of all partitions with a replica on this broker. It follows the metadata image, which `controller`
//! changes.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
};

use tidemark_system::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use super::{
    compaction::{CleanerConfig, FailureTimes},
    damaged::Orphans,
    expired_arrivals::ExpiredArrivals,
    expiry_clock::ExpiryClock,
    forecast::Samples,
    intake::Intake,
    leadership::RoleChanges,
    partition::{Partition, Shared},
    presence::{ExpectedReplica, LogOrigin},
    resolve::is_volatile,
    settings::PartitionSettings,
};
use crate::{
    metadata::{Image, PartitionInfo, Topic, TopicSettings, topic_config::BrokerDefaults},
    os::{blocking::off_runtime, clock::Clock},
    raft::{Durability, RaftGroups, Replica, ReplicaKey, ReplicaKind, Role, Storage, StorageError},
    remote::SliceCache,
    set_aside::SetAside,
};

/// The broker-wide settings of this module.
#[derive(Debug, Clone)]
pub struct PartitionsConfig {
    /// This broker.
    pub node_id: i32,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval_ms: u64,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// Bytes of a segment of the metadata's log.
    pub metadata_segment_bytes: u64,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_ms_max: u64,
    /// How compacted topics are compacted.
    pub cleaner: CleanerConfig,
    /// The broker's own settings, which topics inherit.
    pub broker_defaults: BrokerDefaults,
    /// Reads the times in payloads, which takes the language of queries.
    #[doc(hidden)]
    pub open_clock: tidemark_wire::payload::OpenClock,
}

/// The data directory (DescribeLogDirs).
#[derive(Debug, Clone)]
pub struct LogDir {
    /// The path as it was configured.
    pub path: PathBuf,
    /// Bytes of the file system; -1 if unknown.
    pub total_bytes: i64,
    /// Bytes still free there, including what was set aside; -1 if unknown.
    pub usable_bytes: i64,
    /// Every partition here.
    pub partitions: Vec<PartitionSize>,
}

/// One partition's share of a [`LogDir`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionSize {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition.
    pub partition: i32,
    /// Bytes of its segments.
    pub size_bytes: u64,
    /// The replica does not run: its Raft group has stopped here, or its log is damaged.
    pub is_down: bool,
}

/// Kafka's id of `__cluster_metadata` (`Uuid.METADATA_TOPIC_ID`).
const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);
/// The storage key of the metadata log.
pub const METADATA_LOG: ReplicaKey = (METADATA_TOPIC_ID, 0);
/// The lower limit exists because every segment costs files and memory, however small it is.
const METADATA_SEGMENT_BYTES_MIN: u64 = 16 << 10;
const METADATA_DIR: &str = "__cluster_metadata-0";

type ByTopic = HashMap<Uuid, BTreeMap<i32, Arc<Partition>>>;

/// A partition that could not be created yet: the disk is full, there are no file descriptors, or the old directory is
/// still being deleted.
#[derive(Debug, Clone)]
struct MissingPartition {
    topic: Arc<Topic>,
    settings: Arc<PartitionSettings>,
}

/// The name of a partition's directory.
fn dir_name(topic: &Topic, index: i32) -> String {
    format!("{}-{index}", topic.name)
}

/// The registry. Reads take a read lock for a moment; changes come from [`Self::apply`] alone.
#[derive(Debug)]
pub struct Partitions {
    pub(super) config: PartitionsConfig,
    pub(super) clock: Clock,
    pub(super) expiry: Arc<ExpiryClock>,
    pub(super) storage: Arc<Storage>,
    /// The cleaner's settings, including dynamic changes.
    pub(super) cleaner: watch::Sender<CleanerConfig>,
    /// The logs whose compaction has failed. The lock is held during a compaction, because only one may run.
    pub(super) compaction_failures: tokio::sync::Mutex<FailureTimes>,
    /// Says that a topic has stored queues.
    pub(super) queue_configured: Notify,
    /// The largest segment that suits the disk.
    pub(super) segment_bytes_max: AtomicU32,
    /// The most that a volatile partition without `retention.bytes` keeps.
    pub(super) volatile_bytes_max: AtomicU64,
    /// The stamps that were appended since the tables of duplicates were trimmed.
    pub(super) new_stamps: AtomicU64,
    /// The records that a full disk has cost.
    pub(super) deleted_early: AtomicU64,
    pub(super) samples: Samples,
    pub(super) topics: RwLock<ByTopic>,
    metadata_log: Arc<Partition>,
    /// Recovered replicas that no image has claimed yet; empty after [`Self::start`].
    recovered: RwLock<HashMap<ReplicaKey, Arc<Replica>>>,
    /// The partitions that could not be created yet. This lock is held while partitions are created, configured or
    /// deleted, and is taken before any other lock of this struct.
    missing: Mutex<HashMap<ReplicaKey, MissingPartition>>,
    /// The replicas whose files are deleted when their Raft group has stopped. They keep their directories until then.
    pub(super) to_delete: Mutex<Vec<Arc<Partition>>>,
    /// Notified when Raft groups must be started or stopped.
    pub(super) presence_changed: Notify,
    /// The replicas whose Raft groups must be started or converted.
    pub(super) to_start: Mutex<BTreeSet<ReplicaKey>>,
    /// Notified when a topic has a hold. Brokers without one never poll for its overflow.
    pub(super) hold_configured: Notify,
    /// Notified when the role of any replica changes.
    pub(super) roles: Arc<RoleChanges>,
    /// Notified when the role of the metadata replica changes.
    pub(super) metadata_roles: Arc<RoleChanges>,
    /// Set only if the broker is part of a cluster.
    pub(super) groups: Arc<OnceLock<RaftGroups>>,
    pub(super) orphans: Orphans,
    pub(super) expired_arrivals: Arc<ExpiredArrivals>,
    pub(super) intake: Arc<Intake>,
    pub(super) cache: Arc<OnceLock<Arc<SliceCache>>>,
    #[doc(hidden)]
    pub set_aside: Arc<SetAside>,
    /// Notified after each round of retention.
    #[doc(hidden)]
    pub retention_applied: Notify,
}

impl Partitions {
    /// Creates the registry. Only the metadata log is open until [`Self::start`]. `metadata` is the kind of replica to
    /// create if that log does not exist yet.
    ///
    /// # Errors
    /// The metadata log cannot be created.
    pub fn new(
        config: PartitionsConfig,
        storage: Arc<Storage>,
        clock: Clock,
        metadata: ReplicaKind<'_>,
    ) -> Result<Self, StorageError> {
        let mut recovered: HashMap<ReplicaKey, Arc<Replica>> = storage.replicas().into_iter().collect();
        let mut settings = PartitionSettings::of(
            &TopicSettings::resolve(&BTreeMap::new(), None, &BrokerDefaults::default()),
            config.producer_id_expiration_ms,
        );
        settings.log.deletes = false;
        let segment_bytes = config.metadata_segment_bytes.clamp(METADATA_SEGMENT_BYTES_MIN, 1 << 30);
        settings.log.segment_bytes = u32::try_from(segment_bytes).unwrap_or(u32::MAX);
        let key = METADATA_LOG;
        let replica = match recovered.remove(&key) {
            Some(replica) => replica,
            None => storage.create_replica(key, METADATA_DIR, settings.log, metadata)?,
        };
        let sizes = recovered.values().filter_map(|one| one.with_log(crate::log::Log::size_bytes).ok());
        storage.free_space().note_own_bytes(sizes.sum());
        let (metadata_roles, groups) = (Arc::<RoleChanges>::default(), Arc::default());
        let roles = metadata_roles.clone();
        storage.protect(&replica);
        let expired_arrivals = Arc::<ExpiredArrivals>::default();
        let (expired, intake) = (expired_arrivals.clone(), Arc::<Intake>::default());
        let expiry = Arc::new(ExpiryClock::new(clock.clone()));
        let shared = Shared {
            clock: clock.clone(),
            expiry: expiry.clone(),
            roles,
            groups: Arc::clone(&groups),
            expired,
            intake: intake.clone(),
            cache: Arc::default(),
            config: &config,
        };
        let metadata_log = Arc::new(Partition::new(key, replica, Arc::new(settings), shared));
        let partitions = Self {
            cleaner: watch::Sender::new(config.cleaner),
            set_aside: off_runtime(|| SetAside::open(&storage, clock.clone())),
            retention_applied: Notify::new(),
            queue_configured: Notify::new(),
            compaction_failures: Default::default(),
            segment_bytes_max: storage.free_space().sizes().segment_bytes().into(),
            volatile_bytes_max: AtomicU64::new(u64::MAX),
            new_stamps: AtomicU64::new(0),
            deleted_early: AtomicU64::new(0),
            samples: Samples::default(),
            config,
            expiry,
            clock,
            storage,
            topics: RwLock::default(),
            metadata_log,
            recovered: RwLock::new(recovered),
            missing: Mutex::default(),
            to_delete: Mutex::default(),
            presence_changed: Notify::new(),
            to_start: Mutex::default(),
            hold_configured: Notify::new(),
            roles: Arc::default(),
            metadata_roles,
            groups,
            orphans: Orphans::default(),
            expired_arrivals,
            intake,
            cache: Arc::default(),
        };
        partitions.recall_clock();
        Ok(partitions)
    }

    /// Opens the partitions of the first metadata image. Replicas of topics for which `is_deleted` is true are deleted,
    /// because a crash may have interrupted that. Other replicas that the image does not place here are set aside.
    ///
    /// # Errors
    /// A disk operation failed.
    pub fn start(&self, image: &Image, is_deleted: &dyn Fn(Uuid) -> bool) -> Result<(), StorageError> {
        self.set_aside.follow(image);
        let is_deleted = &|id| image.undo().deleted.contains_key(&id) || is_deleted(id);
        let unclaimed: Vec<_> = {
            let mut recovered = self.recovered.write();
            recovered.extract_if(|key, _| !self.has_place(image, *key)).collect()
        };
        // Delete first, because a topic that was created again under the same name uses the same directories.
        for ((topic_id, _), replica) in unclaimed {
            match is_deleted(topic_id) {
                true => self.delete_replica(topic_id, &replica)?,
                false => self.storage.abandon_replica(&replica)?,
            }
        }
        self.apply(&Image::default(), image);
        self.storage.clear_leftovers(is_deleted)?;
        // Check the clock before any record is written with its time.
        self.expiry_ms();
        Ok(())
    }

    /// Returns whether the metadata places a replica of the partition on this broker.
    fn has_place(&self, image: &Image, (topic_id, index): ReplicaKey) -> bool {
        let place = usize::try_from(index).unwrap_or(usize::MAX);
        let info = image.topic_by_id(topic_id).and_then(|topic| topic.partitions.get(place));
        info.is_some_and(|info| ExpectedReplica::of(info, self.config.node_id) != ExpectedReplica::Absent)
    }

    /// Deletes, creates and configures partitions after a metadata change. A disk error is logged, and the partition is
    /// treated as absent until a retry succeeds.
    pub fn apply(&self, old: &Image, new: &Image) {
        off_runtime(|| self.apply_blocking(old, new));
        self.storage.note_change();
    }

    fn apply_blocking(&self, old: &Image, new: &Image) {
        self.set_aside.follow(new);
        // The throttles come first, because the changes below can start a copy.
        if let Some(groups) = self.groups.get() {
            groups.throttle(super::throttles::of(new, self.config.node_id, &self.config.broker_defaults));
        }
        let defaults_changed =
            old.restore() != new.restore() || old.tables() != new.tables() || !new.has_defaults_of(old);
        if defaults_changed {
            self.cleaner.send_replace(self.config.cleaner.changed_by(new, self.config.node_id));
        }
        let mut missing = self.missing.lock();
        // Delete first, because a topic that was created again under the same name uses the same directories.
        let changes = new.topic_changes(old);
        for gone in changes.iter().filter_map(|(old, new)| old.filter(|_| new.is_none())) {
            missing.retain(|(topic_id, _), _| *topic_id != gone.id);
            self.delete(gone.id);
        }
        let mut cached = Vec::new();
        let has_volatile = changes.iter().flat_map(|(old, new)| [old, new]).flatten().any(|topic| is_volatile(topic));
        let changed: Vec<_> = if (has_volatile && self.share_out_memory(new)) || defaults_changed {
            new.topics().collect()
        } else {
            changes.iter().filter_map(|(_, new)| *new).chain(new.topics_with_other_queues(old)).collect()
        };
        for topic in changed {
            let settings = Arc::new(self.settings_of(topic, new));
            for (index, info) in (0..).zip(&topic.partitions) {
                let key = (topic.id, index);
                if self.follow(topic, index, info, &settings, &mut cached) {
                    missing.remove(&key);
                } else {
                    missing.insert(key, MissingPartition { topic: topic.clone(), settings: settings.clone() });
                }
            }
        }
        if !cached.is_empty() {
            self.set_write_caching(&cached, true);
        }
    }

    /// Gives all partitions their settings again, after something outside the metadata has changed.
    pub(super) fn configure_again(&self) {
        off_runtime(|| {
            let (_creation_lock, image) = (self.missing.lock(), self.set_aside.image.load_full());
            for topic in image.topics() {
                let settings = Arc::new(self.settings_of(topic, &image));
                let local = (0..topic.partitions.len() as i32).filter_map(|index| self.get(topic.id, index));
                local.for_each(|partition| partition.configure(settings.clone()));
            }
        });
    }

    /// Returns the topic of each partition that could not be created for lack of disk space or file descriptors.
    pub(super) fn missing(&self) -> Vec<Arc<Topic>> {
        // The lock is held while files are created.
        let missing = self.missing.try_lock().map(|missing| missing.clone());
        let missing = missing.unwrap_or_else(|| off_runtime(|| self.missing.lock().clone()));
        let failed = missing.iter().filter(|((_, index), own)| !self.is_deleting(&dir_name(&own.topic, *index)));
        failed.map(|(_, own)| own.topic.clone()).collect()
    }

    /// Retries the partitions that could not be created.
    pub(super) fn make_missing(&self) {
        off_runtime(|| self.make_missing_blocking());
        self.storage.note_change();
    }

    fn make_missing_blocking(&self) {
        let mut missing = self.missing.lock();
        let mut cached = Vec::new();
        missing.retain(|(_, index), MissingPartition { topic, settings }| {
            let place = usize::try_from(*index).unwrap_or(usize::MAX);
            let Some(info) = topic.partitions.get(place) else { return false };
            let created = self.follow(topic, *index, info, settings, &mut cached);
            if created {
                tracing::info!(topic = topic.name, partition = *index, "created the partition after a retry");
            }
            !created
        });
        if !cached.is_empty() {
            self.set_write_caching(&cached, true);
        }
    }

    /// Brings the local replica in line with the metadata. Returns false if it must be retried.
    fn follow(
        &self,
        topic: &Topic,
        index: i32,
        info: &PartitionInfo,
        settings: &Arc<PartitionSettings>,
        cached: &mut Vec<Arc<Replica>>,
    ) -> bool {
        let presence = ExpectedReplica::of(info, self.config.node_id);
        if let Some(known) = self.get(topic.id, index).filter(|known| !known.is(&presence)) {
            if known.becomes(&presence) {
                self.schedule_start(known.key());
            } else {
                self.schedule_deletion(&known);
            }
        }
        let partition = match self.get(topic.id, index) {
            None if presence == ExpectedReplica::Absent => return true,
            // The previous replica in this directory is still being deleted.
            None if self.is_deleting(&dir_name(topic, index)) => return false,
            Some(known) => {
                known.configure(settings.clone());
                known
            }
            None => match self.make(topic, index, &presence, settings) {
                Ok(Some(created)) => {
                    created.replica.lead_above(info.leader_epoch);
                    created
                }
                Ok(None) => return true,
                Err(error) => {
                    tracing::error!(topic = topic.name, partition = index, %error, "cannot create the partition");
                    return false;
                }
            },
        };
        if settings.queues.is_some() {
            self.queue_configured.notify_one();
        }
        partition.reassignment.follow(info.target.as_ref());
        if self.groups.get().is_some() {
            partition.waiters.wake_reporter();
        }
        partition.replication_factor.store(info.replicas.len(), Ordering::Relaxed);
        match (partition.replica.durability(), settings.write_caching) {
            (Durability::Journaled, true) => cached.push(partition.replica.clone()),
            (Durability::WriteCaching, false) => {
                self.set_write_caching(std::slice::from_ref(&partition.replica), false)
            }
            _ => {}
        }
        true
    }

    /// Opens or creates a partition. Returns `None` for a replica that is leaving its Raft group and no longer exists
    /// here.
    fn make(
        &self,
        topic: &Topic,
        index: i32,
        presence: &ExpectedReplica,
        settings: &Arc<PartitionSettings>,
    ) -> Result<Option<Arc<Partition>>, StorageError> {
        let key = (topic.id, index);
        let recovered = self.recovered.write().remove(&key);
        let replica = match recovered {
            Some(replica) if presence.fits(&replica) || presence.follows(&replica) => replica,
            recovered => {
                if let Some(other) = recovered {
                    self.storage.abandon_replica(&other)?;
                }
                match self.create(key, &dir_name(topic, index), presence, settings)? {
                    Some(created) => created,
                    None => return Ok(None),
                }
            }
        };
        let (roles, groups) = (self.roles.clone(), Arc::clone(&self.groups));
        let expired = self.expired_arrivals.clone();
        let shared = Shared {
            clock: self.clock.clone(),
            expiry: self.expiry.clone(),
            roles,
            groups,
            expired,
            intake: self.intake.clone(),
            cache: self.cache.clone(),
            config: &self.config,
        };
        if let (ExpectedReplica::Member { node, .. }, true) = (presence, replica.has_lost_node_id()) {
            replica.set_unreadable_member(*node);
        }
        if topic.restored_epoch > 0 {
            replica.lead_above(topic.restored_epoch);
            if presence.leads_first().is_some() {
                replica.begin_in_term(topic.restored_epoch);
            }
        }
        let partition = Arc::new(Partition::new(key, replica, settings.clone(), shared));
        partition.becomes(presence);
        self.topics.write().entry(topic.id).or_default().insert(index, partition.clone());
        if *presence != ExpectedReplica::Solo || !matches!(partition.role(), Role::Solo { .. }) {
            self.schedule_start(key);
        }
        Ok(Some(partition))
    }

    fn create(
        &self,
        key: ReplicaKey,
        name: &str,
        presence: &ExpectedReplica,
        settings: &PartitionSettings,
    ) -> Result<Option<Arc<Replica>>, StorageError> {
        let kind = match presence {
            ExpectedReplica::Absent => return Ok(None),
            ExpectedReplica::Solo if settings.volatile => {
                return self.storage.create_volatile_replica(key, settings.log).map(Some);
            }
            ExpectedReplica::Solo => ReplicaKind::Solo,
            ExpectedReplica::Member { begin: LogOrigin::Never, .. } => return Ok(None),
            // A single replica that was lost before others joined it starts with an empty log.
            ExpectedReplica::Member { begin: LogOrigin::Converted, .. } => ReplicaKind::Solo,
            ExpectedReplica::Member { node, begin: LogOrigin::Voters(voters) } => {
                ReplicaKind::Voter { node: *node, voters }
            }
            ExpectedReplica::Member { node, begin: LogOrigin::Filled } => ReplicaKind::Learner { node: *node },
        };
        self.storage.create_replica(key, name, settings.log, kind).map(Some)
    }

    /// Removes a partition from this broker. Its files are deleted once its Raft group has stopped.
    fn schedule_deletion(&self, partition: &Arc<Partition>) {
        partition.end();
        if let Some(partitions) = self.topics.write().get_mut(&partition.topic_id()) {
            partitions.remove(&partition.partition_index());
        }
        if partition.replica.node().is_none() {
            return self.delete_files(partition);
        }
        self.to_delete.lock().push(partition.clone());
        self.presence_changed.notify_one();
    }

    /// Returns whether a directory still belongs to a replica that is being deleted.
    fn is_deleting(&self, dir: &str) -> bool {
        let any = !self.to_delete.lock().is_empty();
        any && self.storage.has_replica_in(dir)
    }

    /// Removes a member whose group has stopped.
    pub(super) fn finish_deletion(&self, to_delete: &Arc<Partition>) {
        off_runtime(|| {
            let _creation_lock = self.missing.lock();
            self.delete_files(to_delete);
            self.to_delete.lock().retain(|one| !Arc::ptr_eq(one, to_delete));
        });
    }

    fn delete_files(&self, partition: &Partition) {
        self.roles.keys.lock().remove(&partition.key());
        if let Err(error) = self.delete_replica(partition.topic_id(), &partition.replica) {
            let (topic_id, partition) = (partition.topic_id(), partition.partition_index());
            tracing::error!(%topic_id, partition, %error, "files of a deleted partition could not be removed");
        }
    }

    fn set_write_caching(&self, replicas: &[Arc<Replica>], on: bool) {
        // A failed sync stops the broker elsewhere.
        if let Err(error) = self.storage.set_write_caching(replicas, on) {
            tracing::error!(%error, on, "write.caching could not be switched");
        }
    }

    fn delete(&self, topic_id: Uuid) {
        let partitions = self.topics.read().get(&topic_id).cloned().unwrap_or_default();
        partitions.values().for_each(|partition| self.schedule_deletion(partition));
        self.topics.write().remove(&topic_id);
    }

    /// This broker's id.
    pub fn broker_id(&self) -> i32 {
        self.config.node_id
    }

    /// Returns the partition if this broker has a replica of it. A topic that was created again has a new id.
    pub fn get(&self, topic_id: Uuid, partition: i32) -> Option<Arc<Partition>> {
        self.topics.read().get(&topic_id)?.get(&partition).cloned()
    }

    /// Returns the number of partitions on this broker.
    pub fn len(&self) -> usize {
        self.topics.read().values().map(BTreeMap::len).sum()
    }

    /// Returns whether this broker has no partitions.
    pub fn is_empty(&self) -> bool {
        self.topics.read().is_empty()
    }

    /// Returns the data directory and the size of each partition.
    pub fn log_dir(&self) -> LogDir {
        self.log_dir_with(&self.all())
    }

    /// Like [`Self::log_dir`], with the sizes of only these partitions.
    #[doc(hidden)]
    pub fn log_dir_with(&self, partitions: &[Arc<Partition>]) -> LogDir {
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let (total_bytes, usable_bytes) = self.storage.space().map_or((-1, -1), |(total, free)| {
            (bytes(total), bytes(total.min(free.saturating_add(self.set_aside.bytes()))))
        });
        let size = |partition: &Arc<Partition>| PartitionSize {
            topic_id: partition.topic_id(),
            partition: partition.partition_index(),
            size_bytes: partition.size_bytes(),
            is_down: partition.replica.is_down() || partition.replica.is_damaged(),
        };
        let partitions = partitions.iter().map(size).collect();
        LogDir { path: self.storage.dir().to_path_buf(), total_bytes, usable_bytes, partitions }
    }

    /// Returns the log of `__cluster_metadata`, which is created at the first start. [`Self::get`] does not find it.
    pub fn metadata_log(&self) -> &Arc<Partition> {
        &self.metadata_log
    }

    pub(super) fn all(&self) -> Vec<Arc<Partition>> {
        self.topics.read().values().flat_map(BTreeMap::values).cloned().collect()
    }
}

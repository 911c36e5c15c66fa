//! The data directory of a broker: its lock, its journal and its replicas.
//!
//! `partition::Partitions` creates and deletes replicas according to the metadata.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use arc_swap::ArcSwap;
use tidemark_system::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use uuid::Uuid;

use super::{
    boot,
    bypass::BypassLimits,
    captured_state::CapturedState,
    checkpoint::{self, CheckpointScheduler},
    compaction::CompactionThread,
    free_space::FreeSpace,
    meta_properties::MetaProperties,
    placement,
    recovery::{self, RecoveryContext},
    replica_list::{Entry, Replicas, held},
};
use crate::{
    journal::{Completion, Journal, JournalConfig, JournalError, Lsn, Record, ReplicaId},
    log::{Log, LogConfig, LogIdentity},
    os::{
        blocking::off_runtime,
        disk::{DiskLock, LateRemoval, MemoryDisk, SharedDisk, SharedFileSystem},
        jobs::Jobs,
        random::Random,
        thread,
    },
    raft::{
        activity::ActivityCounters,
        consensus::{BatchCache, RecoveredMember, encode_membership, of_voters},
        error::{ReplicaError, StorageError},
        node_id::NodeId,
        replica::{Durability, Replica, State},
    },
};

/// Half a week, so that every byte is read within a week even if a restart interrupts a pass.
const SCRUB_INTERVAL: Duration = Duration::from_millis(302_400_000);

/// A new log keeps a second file open until a checkpoint has synced it.
const CREATIONS_PER_CHECKPOINT: u64 = 1024;
/// The most logs that are synced at once, apart from checkpoints.
const SYNCS_MAX: usize = 4;
/// The most logs that are read as a whole at once.
const SCANS_MAX: usize = 2;

/// The settings of the data directory.
#[derive(Debug, Clone)]
pub struct StorageConfig {
    /// The directory.
    pub dir: PathBuf,
    /// The id of this broker.
    pub node_id: i32,
    /// Whether a new directory forms a single-broker cluster. Otherwise it waits for [`Storage::join_cluster`].
    pub standalone: bool,
    /// The disk space that produce requests must leave free.
    pub reserve_bytes: u64,
    /// The bytes appended between two checkpoints, at most about 64 MiB. This bounds the replay at startup.
    pub checkpoint_bytes: u64,
    /// The duration of one scan of all sealed segments for corruption.
    pub scrub_interval: Duration,
    /// Opens the directory for cluster recovery, which is allowed even after an interrupted recovery.
    pub recovers: bool,
    /// The machine's time at this start, in milliseconds since 1970.
    pub started_ms: Option<i64>,
    /// How the journal uses its files.
    pub journal: JournalConfig,
}

impl StorageConfig {
    /// The default settings.
    pub fn new(dir: PathBuf, node_id: i32) -> Self {
        Self {
            dir,
            node_id,
            standalone: true,
            started_ms: None,
            reserve_bytes: 64 << 20,
            checkpoint_bytes: 64 << 20,
            scrub_interval: SCRUB_INTERVAL,
            recovers: false,
            journal: JournalConfig::default(),
        }
    }
}

/// The kind of a new replica.
#[derive(Debug, Clone, Copy)]
pub enum ReplicaKind<'a> {
    /// The only replica of its partition.
    Solo,
    /// An initial voter of a new Raft group. All initial voters must be created with the same list.
    Voter {
        /// The id of this member.
        node: NodeId,
        /// All initial voters.
        voters: &'a [NodeId],
    },
    /// A new member of an existing Raft group. It is empty until the leader sends it the log.
    Learner {
        /// The id of this member.
        node: NodeId,
    },
}

impl ReplicaKind<'_> {
    /// The membership for the log's first frame, or `None` if the replica is not an initial voter.
    fn membership(&self) -> Option<Vec<u8>> {
        match self {
            Self::Voter { voters, .. } => Some(encode_membership(&of_voters(voters))),
            _ => None,
        }
    }
}

/// The topic id and partition of a replica.
pub type ReplicaKey = (Uuid, i32);

/// The state that all replicas of the directory share.
#[derive(Debug)]
pub(in crate::raft) struct Shared {
    pub disk: SharedDisk,
    pub dir: PathBuf,
    pub journal: Journal,
    pub free_space: Arc<FreeSpace>,
    pub scheduler: CheckpointScheduler,
    pub bypass: BypassLimits,
    /// A handle opened at startup for syncing the whole file system. `None` if such a sync could miss a failed write.
    pub file_system: Option<SharedFileSystem>,
    /// Numbers the staging directories of snapshots. A number is never reused, even after a restart, because the
    /// journal may refer to a directory that has since been renamed.
    pub installs: AtomicU64,
    /// Batches that leaders keep until they are applied.
    pub kept: BatchCache,
    /// Syncs logs for appends, votes and snapshots that wait.
    pub syncs: Jobs,
    /// Reads whole logs, to verify a snapshot or to find damage.
    pub scans: Jobs,
    /// Frees the space of removed files.
    removals: Jobs,
    /// Notified when writers that wait for the disk may be able to go on.
    pub ready: Notify,
    pub activity: ActivityCounters,
    failure: watch::Sender<Option<Arc<str>>>,
}

impl Shared {
    /// Signals that the broker must stop. Only the first reason is reported.
    pub fn fail(&self, reason: &str) {
        self.failure.send_if_modified(|known| {
            let first = known.is_none();
            if first {
                *known = Some(reason.into());
            }
            first
        });
    }

    fn end_with_journal(self: &Arc<Self>) {
        let shared = Arc::downgrade(self);
        self.journal.when_failed(Box::new(move |result| {
            shared.upgrade().zip(result.err()).inspect(|(shared, failed)| shared.fail(&failed.to_string()));
        }));
    }

    /// Fails if the storage has had a fatal error.
    pub fn check(&self) -> Result<(), StorageError> {
        match &*self.failure.borrow() {
            Some(reason) => Err(StorageError::Failed { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    /// Writes a journal record. If the disk is full, it requests a checkpoint to free old journal files.
    pub fn write_record(&self, record: &Record<'_>, on_synced: Option<Completion>) -> Result<Lsn, JournalError> {
        self.write_records(std::slice::from_ref(record), on_synced)
    }

    /// Like [`Self::write_record`], for several records.
    pub fn write_records(&self, records: &[Record<'_>], on_synced: Option<Completion>) -> Result<Lsn, JournalError> {
        self.journal.append_all(records, on_synced).inspect_err(|error| {
            if matches!(error, JournalError::Full { .. }) {
                self.scheduler.request();
            }
        })
    }

    pub fn check_free_space(&self, bytes: usize) -> Result<(), ReplicaError> {
        // The bytes are written to both the journal and the segment.
        if self.free_space.take(2 * bytes as u64) {
            return Ok(());
        }
        Err(ReplicaError::Storage("the disk is nearly full; writing resumes once space is available".into()))
    }

    pub fn note_written(&self, bytes: u64) {
        self.activity.note_appended(bytes);
        self.scheduler.note_written(bytes);
        self.free_space.note_written(bytes);
    }

    pub fn flush_later(&self, replica: &Arc<Replica>, after_ms: u64) {
        self.scheduler.flush_later(replica, after_ms);
    }
}

/// The data directory of a running broker.
#[derive(Debug)]
pub struct Storage {
    pub(in crate::raft) shared: Arc<Shared>,
    pub(in crate::raft) replicas: Mutex<Replicas>,
    pub(in crate::raft) boot_epoch: i32,
    /// Ensures that only one checkpoint runs at a time.
    pub(in crate::raft) checkpointing: Mutex<()>,
    properties: ArcSwap<MetaProperties>,
    /// `tidemark.journal.bypass.bytes`.
    pub(super) bypass_bytes: AtomicUsize,
    /// See `lost_creations`.
    pub(super) may_have_lost_creations: AtomicBool,
    thread: Mutex<Option<JoinHandle<()>>>,
    pub(in crate::raft) compacting: CompactionThread,
    pub(in crate::raft) random: Random,
    /// The disk on which a removal frees its space before it returns.
    pub(crate) direct_disk: SharedDisk,
    _lock: DiskLock,
}

impl Storage {
    /// Opens or creates the directory and recovers all acknowledged data.
    ///
    /// # Errors
    /// Fails if the directory is in use, belongs to another broker or has a newer format, or on an I/O error. A single
    /// damaged log does not fail the startup, but its replica returns storage errors.
    pub fn open(disk: SharedDisk, config: &StorageConfig, random: &Random) -> Result<Arc<Self>, StorageError> {
        let dir = &config.dir;
        placement::create(&disk, dir)?;
        let lock = disk.lock(&dir.join(".lock")).map_err(|cause| match cause.kind() {
            std::io::ErrorKind::WouldBlock => StorageError::InUse { path: dir.clone() },
            _ => StorageError::Io { path: dir.clone(), cause },
        })?;
        let properties = MetaProperties::load_or_create(&disk, dir, (config.node_id, config.standalone), random)?;
        if properties.recovering.is_some() && !config.recovers {
            return Err(StorageError::Recovering { path: dir.join("meta.properties") });
        }
        // Open this before any write, because the handle only reports later write errors.
        let file_system = disk.file_system(dir);
        let skipped_epochs = super::restore::epochs_to_skip(&disk, dir, config.started_ms);
        let context =
            RecoveryContext { ended: boot::last(&disk, dir), opens_given_up: config.recovers, skipped_epochs };
        let jobs = |name, threads_max| Jobs::new(name, if config.journal.inline_sync { 0 } else { threads_max });
        let removals = jobs("disk-remove", 1);
        let (direct, disk) = (disk.clone(), LateRemoval::over(disk, dir, &removals));
        let recovered = recovery::recover((&direct, &disk), dir, config.journal, random, context)?;
        placement::protect(&disk, &dir.join("journal"));
        let file_system = file_system.ok().filter(|file_system| recovered.lies_on(&**file_system, dir));
        let shared = Arc::new(Shared {
            free_space: Arc::new(FreeSpace::new(disk.clone(), dir.clone(), config.reserve_bytes)),
            disk,
            dir: dir.clone(),
            journal: recovered.journal,
            scheduler: CheckpointScheduler::new(config.checkpoint_bytes),
            bypass: BypassLimits::default(),
            file_system,
            installs: AtomicU64::new(u64::from(recovered.boot_epoch.unsigned_abs()) << 32),
            kept: BatchCache::default(),
            syncs: jobs("disk-sync", SYNCS_MAX),
            scans: jobs("disk-scan", SCANS_MAX),
            removals,
            ready: Notify::new(),
            activity: ActivityCounters::default(),
            failure: watch::Sender::new(None),
        });
        shared.end_with_journal();
        let counters = (recovered.next_replica_id, recovered.boot_epoch);
        let replicas = Replicas::recovered(recovered.replicas, recovered.former_topics, counters, &shared);
        let storage = Arc::new(Self {
            may_have_lost_creations: super::lost_creations::are_possible(&shared.disk, dir).into(),
            shared,
            replicas: Mutex::new(replicas),
            boot_epoch: recovered.boot_epoch,
            checkpointing: Mutex::new(()),
            properties: ArcSwap::from_pointee(properties),
            bypass_bytes: AtomicUsize::new(usize::MAX),
            thread: Mutex::new(None),
            compacting: CompactionThread::default(),
            direct_disk: direct,
            random: random.clone(),
            _lock: lock,
        });
        storage.shared.scheduler.note_written(recovered.replayed);
        if recovered.repaired {
            storage.checkpoint()?;
        }
        // Overwrite the boot state only after any data loss has been recorded durably.
        boot::begin(&storage.shared.disk, dir)?;
        if !config.journal.inline_sync {
            let (scheduler, interval) = (storage.clone(), config.scrub_interval);
            let run = move || {
                scheduler.shared.journal.reserve_space();
                checkpoint::run(&scheduler, interval);
            };
            let handle = StorageError::at(dir, thread::spawn_vital("checkpoint", run))?;
            *storage.thread.lock() = Some(handle);
        }
        Ok(storage)
    }

    /// Whether produce requests are rejected because the disk is nearly full.
    pub fn lacks_space(&self) -> bool {
        !self.shared.free_space.query(0)
    }

    /// The free bytes that clients cannot use.
    #[doc(hidden)]
    pub fn reserve_bytes(&self) -> u64 {
        self.shared.free_space.reserve_bytes
    }

    /// Returns the watch on the free space.
    #[doc(hidden)]
    pub fn free_space(&self) -> &Arc<FreeSpace> {
        &self.shared.free_space
    }

    /// Resolves when the files that were removed so far have given their space back.
    pub(crate) async fn await_removals(&self) {
        self.shared.removals.run(|| ()).await;
    }

    /// The number of this start.
    #[doc(hidden)]
    pub fn boot_epoch(&self) -> i32 {
        self.boot_epoch
    }

    /// The contents of `meta.properties`.
    pub fn properties(&self) -> Arc<MetaProperties> {
        self.properties.load_full()
    }

    /// Durably records the cluster that the directory belongs to, under the name that its brokers use.
    ///
    /// # Errors
    /// On an I/O error, nothing has changed.
    pub fn join_cluster(
        &self,
        cluster_name: &str,
        quorum: &[(i32, String)],
        incarnation: u32,
    ) -> Result<(), StorageError> {
        self.rewrite_properties(|properties| {
            properties.set_cluster_name(cluster_name);
            (properties.quorum, properties.incarnation) = (quorum.to_vec(), incarnation);
        })
    }

    /// Durably records the cluster's level of `tidemark.version`. Releases without that level refuse the directory.
    ///
    /// # Errors
    /// On an I/O error, nothing has changed.
    pub fn raise_level(&self, level: i16) -> Result<(), StorageError> {
        self.rewrite_properties(|properties| properties.level = level)
    }

    /// Changes `meta.properties`. Durable when it returns.
    pub(in crate::raft) fn rewrite_properties(
        &self,
        change: impl FnOnce(&mut MetaProperties),
    ) -> Result<(), StorageError> {
        let mut properties = MetaProperties::clone(&self.properties());
        change(&mut properties);
        off_runtime(|| properties.write(&self.shared.disk, &self.shared.dir))?;
        self.properties.store(Arc::new(properties));
        self.adopt_level();
        Ok(())
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.shared.dir
    }

    /// Returns a text that changes when the directory is copied, and when its cluster recovers from a lost majority.
    #[doc(hidden)]
    pub fn identity(&self) -> String {
        format!("{} {}", boot::identity(&self.shared.disk, self.dir()), self.properties().recovery)
    }

    /// The total and free bytes of the file system, if available.
    pub fn space(&self) -> Option<(u64, u64)> {
        let (disk, dir) = (&self.shared.disk, &self.shared.dir);
        Some((disk.total_space(dir).ok()?, disk.free_space(dir).ok()?))
    }

    /// How many times the journal was synced since the start.
    pub fn journal_syncs(&self) -> u64 {
        self.shared.journal.syncs()
    }

    /// How long they took.
    pub fn journal_sync_times(&self) -> crate::metrics::Histogram {
        self.shared.journal.sync_times()
    }

    /// Returns the delays of the disk.
    #[doc(hidden)]
    pub fn disk_watch(&self) -> &crate::journal::DiskWatch {
        self.shared.journal.disk_watch()
    }

    /// Starts a sync that changes nothing, whose duration [`Self::disk_watch`] then shows.
    #[doc(hidden)]
    pub fn test_disk(&self) {
        self.shared.journal.test_disk();
    }

    /// Resolves with the reason when a write or sync has failed and the broker must stop.
    pub async fn failed(&self) -> Arc<str> {
        let mut failure = self.shared.failure.subscribe();
        match failure.wait_for(Option::is_some).await.map(|reason| reason.clone()) {
            Ok(reason) => reason.unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    }

    /// All replicas except the volatile ones.
    pub fn replicas(&self) -> Vec<(ReplicaKey, Arc<Replica>)> {
        self.list().by_id.values().map(|entry| (entry.key, entry.replica.clone())).collect()
    }

    /// Whether a replica has the directory `name`.
    pub fn has_replica_in(&self, name: &str) -> bool {
        self.list().by_id.values().any(|entry| entry.dir == name)
    }

    /// Creates an empty replica in the directory `name`. An unowned directory of that name is renamed first.
    ///
    /// # Errors
    /// On a disk or journal error, no replica exists. The call can be retried if disk space or file descriptors ran
    /// out.
    pub fn create_replica(
        &self,
        key: ReplicaKey,
        name: &str,
        config: LogConfig,
        kind: ReplicaKind<'_>,
    ) -> Result<Arc<Replica>, StorageError> {
        // Hold the lock throughout. A checkpoint must either include the replica or start its replay before the
        // creation record.
        let mut list = self.list();
        let id = list.take_id();
        let shared = &self.shared;
        let path = shared.dir.join(name);
        if shared.disk.exists(&path) {
            self.set_aside(name, id)?;
        }
        let (topic_id, partition) = key;
        let (identity, bytes, words) = (LogIdentity { topic_id, partition }, *topic_id.as_bytes(), kind.membership());
        let (record, member) = match kind {
            ReplicaKind::Solo => (Record::CreateReplica { replica: id, topic_id: bytes, partition, dir: name }, None),
            ReplicaKind::Voter { node, .. } | ReplicaKind::Learner { node } => {
                let membership = words.as_deref().unwrap_or_default();
                let (replica, topic_id, named) = (id, bytes, node.as_u64());
                let record = Record::CreateMember { replica, topic_id, partition, node: named, dir: name, membership };
                let mut member = RecoveredMember::new(node, words.clone());
                let is_alone = matches!(kind, ReplicaKind::Voter { voters: [_], .. });
                member.kept.unconfirmed = !is_alone && self.may_have_lost_creations.load(Ordering::Acquire);
                (record, Some(member))
            }
        };
        let created = match kind {
            ReplicaKind::Solo => Log::create(shared.disk.clone(), &path, identity, config),
            _ => Log::create_with(shared.disk.clone(), &path, identity, config, words.as_deref()),
        };
        // Write the record last. Recovery creates a replica for each record, so a retried creation must not leave two.
        let created =
            created.map_err(StorageError::from).and_then(|log| Ok((log, shared.write_record(&record, None)?)));
        let (log, lsn) = created.inspect_err(|error| {
            if error.lacks_descriptors() {
                // A checkpoint closes the files that are waiting to be synced.
                shared.scheduler.request();
            }
            // The next attempt or the next startup renames anything that is left.
            let _ = shared.disk.remove_dir_all(&path);
        })?;
        list.unsynced_names = true;
        if id.0 % CREATIONS_PER_CHECKPOINT == CREATIONS_PER_CHECKPOINT - 1 {
            shared.scheduler.request();
        }
        let last = CapturedState { member, ..CapturedState::of(&log, lsn) };
        let held = held(State::Open(log), last.member.as_ref());
        let replica = Replica::new(id, self.boot_epoch, shared.clone(), held, Durability::Journaled);
        let entry = Entry { key, dir: name.to_owned(), replica: replica.clone(), last, lacks_records: false };
        list.by_id.insert(id, entry);
        Ok(replica)
    }

    /// Creates a replica that lives only in memory.
    ///
    /// # Errors
    /// Passes on the log's errors, which do not occur on the in-memory disk.
    pub fn create_volatile_replica(&self, key: ReplicaKey, config: LogConfig) -> Result<Arc<Replica>, StorageError> {
        let identity = LogIdentity { topic_id: key.0, partition: key.1 };
        let log = Log::create(Arc::new(MemoryDisk::new()), Path::new("/volatile"), identity, config)?;
        let held = (State::Open(log), None);
        Ok(Replica::new(ReplicaId(u64::MAX), self.boot_epoch, self.shared.clone(), held, Durability::Volatile))
    }

    /// Enables or disables write caching for these replicas. Blocks on disk I/O.
    ///
    /// # Errors
    /// An I/O error must not be retried.
    pub fn set_write_caching(&self, replicas: &[Arc<Replica>], on: bool) -> Result<(), ReplicaError> {
        if on {
            replicas.iter().try_for_each(|replica| replica.announce_write_caching(true))?;
            self.checkpoint().map_err(|error| ReplicaError::Storage(error.to_string()))?;
            replicas.iter().for_each(|replica| replica.leave_journal());
            return Ok(());
        }
        for replica in replicas {
            replica.after_flush(|| replica.enter_journal())?;
            replica.announce_write_caching(false)?;
        }
        Ok(())
    }

    pub(in crate::raft) fn forget(&self, id: ReplicaId) -> Result<Option<Entry>, StorageError> {
        let mut list = self.list();
        let entry = list.by_id.remove(&id);
        if entry.is_some() {
            self.shared.write_record(&Record::DeleteReplica { replica: id }, None)?;
        }
        Ok(entry)
    }

    /// Blocks until everything written to the journal is durable.
    ///
    /// # Errors
    /// Fails if the journal has failed.
    pub fn sync(&self) -> Result<(), StorageError> {
        Ok(self.shared.journal.sync_blocking(self.shared.journal.written())?)
    }

    /// Writes a final checkpoint, so that the next startup has nothing to replay, and closes the journal. This blocks.
    ///
    /// # Errors
    /// After an I/O error, the next startup runs recovery.
    pub fn close(&self) -> Result<(), StorageError> {
        self.compacting.close();
        self.shared.scheduler.close();
        if let Some(handle) = self.thread.lock().take() {
            // A panic on that thread has already ended the process.
            let _ = handle.join();
        }
        self.shared.syncs.finish();
        let written = self.checkpoint();
        self.shared.removals.finish();
        self.shared.journal.close()?;
        match written.and_then(|()| boot::end(&self.shared.disk, &self.shared.dir)) {
            Err(error) if error.is_retryable() => {
                tracing::warn!(%error, "stopped without a final checkpoint; the next startup will replay the journal, and no data is lost");
                Ok(())
            }
            ended => ended,
        }
    }

    pub(in crate::raft) fn list(&self) -> MutexGuard<'_, Replicas> {
        self.replicas.lock()
    }
}

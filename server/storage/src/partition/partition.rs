//! The handle through which request handlers use a partition. `raft` stores its records and elects its leader.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use tidemark_record::BatchHeader;
use tidemark_system::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    append::{AckLevel, Append, AppendError, AppendOptions, AppendOrigin, ProposedAppend, appended},
    dedup::DedupSlot,
    expired_arrivals::ExpiredArrivals,
    expiry_clock::ExpiryClock,
    intake::Intake,
    leadership::{LeadershipCache, RoleChanges},
    partitions::PartitionsConfig,
    presence::ExpectedReplica,
    reassignment::ReassignmentTarget,
    settings::PartitionSettings,
    validate::{ValidatedBatch, validate},
    waiters::{CommitError, FetchWaiter, WaitCondition, Waiters},
};
use crate::{
    log::{Log, ProducerConditions, SequenceError, VerifiedAt},
    os::clock::Clock,
    raft::{AppendCondition, ProposalOutcome, RaftGroups, Replica, ReplicaError, ReplicaKey, Role},
    remote::SliceCache,
};

/// A producer's state on a partition (DescribeProducers).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerDescription {
    /// Producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
    /// Sequence of its last record; -1 if none.
    pub last_sequence: i32,
    /// Timestamp of its last batch, milliseconds since 1970.
    pub last_timestamp: i64,
    /// The coordinator epoch of its last marker, or -1.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction; -1 if none.
    pub current_txn_start_offset: i64,
}

/// One partition with its replica on this broker. Shared as `Arc<Partition>`.
#[derive(Debug)]
pub struct Partition {
    topic_id: Uuid,
    index: i32,
    pub(super) replica: Arc<Replica>,
    pub(super) waiters: Arc<Waiters>,
    pub(super) settings: ArcSwap<PartitionSettings>,
    pub(super) clock: Clock,
    pub(super) expiry: Arc<ExpiryClock>,
    pub(super) expired: Arc<ExpiredArrivals>,
    /// What this partition has appended, and what all have.
    pub(super) intake: (Intake, Arc<Intake>),
    pub(super) broker_id: i32,
    /// `replica.lag.time.max.ms`.
    pub(super) lag_ms_max: u64,
    pub(super) groups: Arc<OnceLock<RaftGroups>>,
    /// The kind of replica that the metadata requires here.
    presence: ArcSwap<ExpectedReplica>,
    pub(super) leadership_cache: LeadershipCache,
    /// When a full disk has last made this replica give up the leadership.
    pub(super) handed_over: Mutex<Option<Instant>>,
    /// Whether groups and queues must wait for the work that the core knows to be finished.
    pub(super) awaits_takeover: AtomicBool,
    pub(super) queue_needs: Mutex<super::queue_hold::QueueNeeds>,
    pub(super) has_queue_refused: AtomicBool,
    pub(super) plain_from: Mutex<super::plain::PlainFrom>,
    pub(super) dedup: DedupSlot,
    pub(super) space_use: super::space::SpaceUse,
    /// Set only if the broker has a store.
    pub(super) cache: Arc<OnceLock<Arc<SliceCache>>>,
    pub(super) manifest_turn: tokio::sync::Mutex<()>,
    /// Held while a slice is checked and repaired, so that it gets only one substitute.
    #[doc(hidden)]
    pub repair_turn: tokio::sync::Mutex<()>,
    pub(super) indexing_ahead: super::indexing::IndexingAhead,
    pub(super) reassignment: ReassignmentTarget,
    /// The replication factor from the metadata, or `usize::MAX` until it is known.
    pub(super) replication_factor: AtomicUsize,
}

/// The state that all partitions of a broker share.
pub(super) struct Shared<'a> {
    pub clock: Clock,
    pub expiry: Arc<ExpiryClock>,
    pub roles: Arc<RoleChanges>,
    pub groups: Arc<OnceLock<RaftGroups>>,
    pub expired: Arc<ExpiredArrivals>,
    pub intake: Arc<Intake>,
    pub cache: Arc<OnceLock<Arc<SliceCache>>>,
    pub config: &'a PartitionsConfig,
}

impl Partition {
    /// Wraps a recovered or newly created replica.
    pub(super) fn new(
        (topic_id, index): (Uuid, i32),
        replica: Arc<Replica>,
        settings: Arc<PartitionSettings>,
        shared: Shared<'_>,
    ) -> Self {
        let Shared { clock, expiry, roles, groups, expired, intake, cache, config } = shared;
        let waiters = Arc::new(Waiters::new(replica.high_watermark(), ((topic_id, index), roles)));
        replica.listen(waiters.clone());
        replica.configure(settings.log, settings.flush_messages, settings.flush_ms);
        replica.may_give_way.store(settings.may_give_way(), Ordering::Relaxed);
        replica.has_metadata.store((topic_id, index) == super::METADATA_LOG, Ordering::Relaxed);
        let (broker_id, lag_ms_max) = (config.node_id, config.replica_lag_ms_max);
        Self {
            topic_id,
            index,
            replica,
            waiters,
            settings: ArcSwap::new(settings),
            clock,
            expiry,
            expired,
            intake: (Intake::default(), intake),
            broker_id,
            lag_ms_max,
            groups,
            presence: ArcSwap::from_pointee(ExpectedReplica::Solo),
            leadership_cache: LeadershipCache::default(),
            handed_over: Mutex::default(),
            awaits_takeover: AtomicBool::new(false),
            queue_needs: Mutex::default(),
            has_queue_refused: AtomicBool::new(false),
            plain_from: Mutex::default(),
            dedup: DedupSlot::default(),
            space_use: Default::default(),
            cache,
            manifest_turn: tokio::sync::Mutex::default(),
            repair_turn: tokio::sync::Mutex::default(),
            indexing_ahead: Default::default(),
            reassignment: ReassignmentTarget::default(),
            replication_factor: AtomicUsize::new(usize::MAX),
        }
    }

    /// Returns whether the replica is the one that the metadata expects.
    pub(super) fn is(&self, presence: &ExpectedReplica) -> bool {
        presence.fits(&self.replica)
    }

    /// Records the kind of replica that is required. Returns false if this replica cannot become that.
    pub(super) fn becomes(&self, presence: &ExpectedReplica) -> bool {
        let can = presence.fits(&self.replica) || presence.follows(&self.replica);
        if can {
            self.presence.store(Arc::new(presence.clone()));
        }
        can
    }

    pub(super) fn presence(&self) -> Arc<ExpectedReplica> {
        self.presence.load_full()
    }

    /// Validates a batch and writes it to the page cache on the caller's task, without a disk sync. The [`AckLevel`] is
    /// satisfied after [`Append::done`].
    ///
    /// # Errors
    /// See [`AppendError`]; nothing was written.
    pub fn append(&self, batch: &Bytes, options: &AppendOptions) -> Result<Append, AppendError> {
        self.append_parsed(batch, None, options)
    }

    /// Like [`Self::append`]. A caller that has already parsed the header of `batch` passes it in `header`.
    #[doc(hidden)]
    pub fn append_parsed(
        &self,
        batch: &Bytes,
        header: Option<BatchHeader>,
        options: &AppendOptions,
    ) -> Result<Append, AppendError> {
        let settings = self.settings.load();
        let now = self.clock.read();
        let now_ms = now.wall_ms;
        // A clock that is behind would refuse the producers whose clocks are right.
        let (timestamp_before_max_ms, timestamp_after_max_ms) = (i64::MAX, i64::MAX);
        let lenient = || PartitionSettings { timestamp_before_max_ms, timestamp_after_max_ms, ..(**settings).clone() };
        let validated =
            validate(batch, header, now.is_behind().then(lenient).as_ref().unwrap_or(&settings), options, now_ms)?;
        if !self.role().leads() {
            return Err(AppendError::NotLeader);
        }
        let acks = self.promised(options.acks);
        let needed = match acks {
            AckLevel::All => self.needed_in_sync(settings.min_insync_replicas),
            AckLevel::Leader | AckLevel::None => 1,
        };
        if needed > 1 {
            self.check_in_sync(needed)?;
        }
        if options.origin == AppendOrigin::Client {
            self.check_free_space(validated.batch.len())?;
            self.check_holds(&settings, validated.batch.len())?;
        }
        let terms = ProducerConditions { foreign_before_ms: settings.foreign_before_ms(now_ms), ..options.terms };
        let condition = match options.origin {
            AppendOrigin::Client => AppendCondition::Follows(terms),
            AppendOrigin::Coordinator => AppendCondition::Decided(terms),
        };
        self.note_age(&validated.header, &settings, now);
        self.propose(&validated, condition, (acks, needed), now_ms)
    }

    pub(super) fn propose(
        &self,
        validated: &ValidatedBatch,
        condition: AppendCondition,
        (acks, needed): (AckLevel, usize),
        now_ms: i64,
    ) -> Result<Append, AppendError> {
        let (batch, header) = (validated.batch.clone(), &validated.header);
        let (log_append_time_ms, leader_epoch) = (validated.log_append_time_ms, self.leader_epoch());
        self.note_batch(validated.is_plain);
        let outcome = self.replica.propose(batch, header, condition, now_ms).inspect(|_| self.count_intake(header));
        // The epoch may have changed in between.
        if !validated.is_plain {
            self.note_batch(false);
        }
        Ok(match outcome? {
            ProposalOutcome::Appended(appending) => {
                let placed = appended(&appending, log_append_time_ms, leader_epoch);
                if let Some(spread) = self.spread(needed) {
                    let last_index = self.replica.with_log(|log| log.next_index().saturating_sub(1))?;
                    return Ok(Append::Repeated(placed, Box::new(spread), last_index));
                }
                let committed = (acks == AckLevel::All).then(|| self.waiters.committed(appending.last_offset + 1));
                Append::Placed(placed, committed)
            }
            ProposalOutcome::Pending(proposal) => {
                let spread = self.spread(needed);
                Append::ProposalOutcome(Box::new(ProposedAppend {
                    proposal,
                    acks,
                    spread,
                    log_append_time_ms,
                    leader_epoch,
                }))
            }
        })
    }

    /// Lets `waiter` count what becomes visible from now on. `seen` is the [`super::FetchResult::high_watermark`] of
    /// the read that found too little: if more is visible already, the waiter fires at once.
    pub fn watch(&self, waiter: &Arc<FetchWaiter>, seen: i64) {
        self.waiters.watch(waiter, seen, WaitCondition::Bytes);
    }

    /// Like [`Self::watch`], for a `read_committed` fetch that an open transaction blocks. The waiter fires when a
    /// transaction ends.
    pub fn watch_markers(&self, waiter: &Arc<FetchWaiter>, seen: i64) {
        self.waiters.watch(waiter, seen, WaitCondition::Marker);
    }

    /// Offset after the last committed record.
    pub fn high_watermark(&self) -> i64 {
        self.waiters.high_watermark()
    }

    /// Returns the offset below which no transaction is open.
    pub fn last_stable_offset(&self) -> i64 {
        let high_watermark = self.high_watermark();
        self.replica.with_log(|log| log.last_stable_offset(high_watermark)).unwrap_or(high_watermark)
    }

    /// Returns a token if the coordinator must confirm that the producer's transaction includes this partition, or
    /// `None` if the transaction is already open here. After the confirmation, pass the token to
    /// [`AppendOptions::verified`]. It is valid until the producer's next marker.
    ///
    /// # Errors
    /// [`AppendError::InvalidProducerEpoch`]: the batch will be refused regardless of the coordinator's response.
    pub fn verify_transaction(&self, producer_id: i64, producer_epoch: i16) -> Result<Option<VerifiedAt>, AppendError> {
        // If the replica has no log, the append reports that.
        let foreign_before_ms = self.settings.load().foreign_before_ms(self.clock.wall_ms());
        let verify = |log: &Log| log.verify_own_transaction(producer_id, producer_epoch, foreign_before_ms);
        let found = self.replica.with_log(verify).unwrap_or(Ok(None));
        found.map_err(|error| ReplicaError::Sequence(error).into())
    }

    /// Returns whether this broker leads the partition, and no other can. It may have to ask a majority.
    #[doc(hidden)]
    pub async fn confirm_leadership(&self) -> bool {
        self.replica.confirm_leadership().await
    }

    /// Returns whether a client may take this replica's end for current. A leader in doubt waits briefly, from `asked` on.
    #[doc(hidden)]
    pub async fn may_serve_reads(&self, asked: Instant) -> bool {
        self.replica.may_serve_reads(asked).await
    }

    /// Returns whether an append is accepted now without waiting. If not, use [`Self::wait_for_capacity`].
    pub fn has_capacity(&self) -> bool {
        self.has_capacity_for(0)
    }

    /// Waits until the Raft group's queue and the disk accept an append.
    pub async fn wait_for_capacity(&self) {
        self.wait_for_capacity_for(0).await;
    }

    /// Like [`Self::has_capacity`], for a request of this size.
    #[doc(hidden)]
    pub fn has_capacity_for(&self, bytes: usize) -> bool {
        self.replica.has_capacity() && self.replica.is_ready_for(bytes) && !self.replica.is_backlogged()
    }

    /// Like [`Self::wait_for_capacity`], for a request of this size.
    #[doc(hidden)]
    pub async fn wait_for_capacity_for(&self, bytes: usize) {
        self.replica.wait_for_capacity().await;
        self.replica.wait_until(|| self.replica.is_ready_for(bytes) && !self.replica.is_backlogged()).await;
    }

    /// Returns the first offset in the log.
    pub fn log_start_offset(&self) -> i64 {
        self.replica.with_log(Log::log_start_offset).unwrap_or(-1)
    }

    /// Offset after the last record, committed or not.
    pub fn log_end_offset(&self) -> i64 {
        self.replica.with_log(Log::log_end_offset).unwrap_or(-1)
    }

    /// Returns the role of this broker's replica.
    pub fn role(&self) -> Role {
        self.replica.role()
    }

    /// The newest leader epoch known here.
    pub fn leader_epoch(&self) -> i32 {
        self.replica.leader_epoch()
    }

    /// Bytes of all segments.
    pub fn size_bytes(&self) -> u64 {
        self.replica.with_log(Log::size_bytes).unwrap_or(0)
    }

    /// `max.message.bytes`.
    pub fn max_message_bytes(&self) -> usize {
        self.settings.load().max_message_bytes
    }

    /// The topic's id.
    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    /// Returns the key of the replica in storage.
    #[doc(hidden)]
    pub fn key(&self) -> ReplicaKey {
        (self.topic_id, self.index)
    }

    /// The partition's number.
    pub fn partition_index(&self) -> i32 {
        self.index
    }

    /// Producers with state here, by id.
    pub fn producers(&self) -> Vec<ProducerDescription> {
        let producers = self.replica.with_log(Log::producers).unwrap_or_default();
        let describe = |known: crate::log::ProducerInfo| ProducerDescription {
            producer_id: known.producer_id,
            producer_epoch: known.producer_epoch,
            last_sequence: known.last_sequence,
            last_timestamp: known.last_timestamp,
            coordinator_epoch: known.coordinator_epoch,
            current_txn_start_offset: known.current_txn_start_offset,
        };
        producers.into_iter().map(describe).collect()
    }

    /// Applies new topic settings and wakes waiting fetches.
    pub(super) fn configure(self: &Arc<Self>, settings: Arc<PartitionSettings>) {
        self.replica.configure(settings.log, settings.flush_messages, settings.flush_ms);
        self.forget_queues(&settings);
        self.settings.store(settings);
        self.waiters.wake_fetches();
        self.index_times_ahead();
    }

    /// Fails all waiting requests, because the partition is being removed.
    pub(super) fn end(&self) {
        self.waiters.end(CommitError::NotLeader);
    }
}

impl From<ReplicaError> for AppendError {
    fn from(error: ReplicaError) -> Self {
        match error {
            ReplicaError::Sequence(cause @ SequenceError::OutOfOrder { .. }) => {
                Self::OutOfOrderSequence(cause.to_string())
            }
            ReplicaError::Sequence(cause @ SequenceError::InvalidEpoch { .. }) => {
                Self::InvalidProducerEpoch(cause.to_string())
            }
            ReplicaError::Sequence(cause @ SequenceError::Unknown { .. }) => Self::UnknownProducer(cause.to_string()),
            ReplicaError::Sequence(cause @ SequenceError::CoordinatorFenced { .. }) => {
                Self::TransactionCoordinatorFenced(cause.to_string())
            }
            ReplicaError::Sequence(
                cause @ (SequenceError::InTransaction { .. } | SequenceError::NotInTransaction { .. }),
            ) => Self::InvalidTxnState(cause.to_string()),
            ReplicaError::WrongEnd { end, expected } => {
                Self::UnexpectedEnd { expected_end: expected, log_end_offset: end }
            }
            ReplicaError::Deleted | ReplicaError::NotLeader { .. } => Self::NotLeader,
            error @ ReplicaError::Busy => Self::Storage(error.to_string()),
            ReplicaError::Storage(what) => Self::Storage(what),
        }
    }
}

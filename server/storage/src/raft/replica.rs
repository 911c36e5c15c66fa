//! A replica is one partition's log on this broker. This file handles reads, changes of the log start offset and the
//! appends of a solo replica, which are committed once they are synced locally.
//!
//! ```text
//! log start ≤ committed ≤ log end         committed = log end at once, where entries bypass the journal
//! ```
//!
//! `consensus` handles the appends of a Raft member, and `partition` validates batches.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering},
};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use tidemark_record::BatchHeader;
use tidemark_system::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{
    commit::{CommitListener, VisibleData},
    condition::AppendCondition,
    consensus::{RaftGroup, RaftMember},
    error::ReplicaError,
    node_id::NodeId,
    replacement::Replacement,
    role::Role,
    storage::{bypass::BypassState, directory::Shared, free_space::FreeSpace},
};
use crate::{
    journal::{Completion, JournalError, JournalFailure, ReplicaId},
    log::{AppendError, CorruptRange, Log, LogConfig, LogError, ProducerConditions},
    os::{cached::when_cached, disk::is_shortage},
};

/// The failures that an acknowledged entry survives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Durability {
    /// Entries go through the journal and survive a power cut.
    Journaled = 0,
    /// Entries are in the page cache (`write.caching`). They survive `kill -9` but not a power cut.
    WriteCaching = 1,
    /// The log is in memory (`tidemark.storage=volatile`) and is lost when the process ends.
    Volatile = 2,
}

/// Called once appended frames are as durable as the replica's [`Durability`] requires.
pub(super) type OnDurable = Box<dyn FnOnce(std::io::Result<()>) + Send>;

/// The position of a batch in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchPosition {
    /// The offset of the first record.
    pub base_offset: i64,
    /// The offset of the last record.
    pub last_offset: i64,
    /// The log start offset at the time of the append.
    pub log_start_offset: i64,
    /// For a duplicate, the max timestamp of the original batch.
    pub duplicate_of: Option<i64>,
}

/// One replica. Shared by its partition, the checkpoint thread and the journal's completions.
pub struct Replica {
    pub(super) id: ReplicaId,
    pub(super) shared: Arc<Shared>,
    held: RwLock<LockedState>,
    role: ArcSwap<Role>,
    /// The running Raft group, or `None` if the replica is solo or the group has not started.
    pub(super) group: ArcSwapOption<RaftGroup>,
    pub(super) durability: AtomicU8,
    pub(super) announced: AtomicBool,
    /// The high watermark. Nothing below it is ever truncated.
    pub(super) committed: AtomicI64,
    listener: OnceLock<Arc<dyn CommitListener>>,
    /// The node id of a member whose log could not be read at startup.
    unreadable: OnceLock<NodeId>,
    /// Held from a capture until its sync ends, so that no other caller assumes that the captured files are already
    /// synced.
    pub(super) syncing: Mutex<()>,
    /// The journal position from which recovery needs this log's records, if the last capture becomes a checkpoint.
    pub(super) captured: AtomicU64,
    pub(super) flush_messages: AtomicI64,
    pub(super) flush_ms: AtomicI64,
    /// The number of unsynced records under `write.caching`.
    pub(super) unflushed: AtomicI64,
    /// The appends that wait for a sync under `write.caching`. `None` while no job syncs for them.
    pub(super) flushing: Mutex<Option<Vec<OnDurable>>>,
    /// Set while writers must wait, because the log is about to be synced under its lock.
    pub(super) paused: AtomicBool,
    /// Whether its old records make room for its new ones.
    pub(crate) gives_way: AtomicBool,
    /// The same, but also set while that is not known yet. A follower catches up before the rest of its broker has started.
    pub(crate) may_give_way: AtomicBool,
    /// Whether it is the metadata log, which must go on for as long as there is a free byte.
    pub(crate) has_metadata: AtomicBool,
    pub(super) replacement: Mutex<Option<Replacement>>,
}

/// The state that the replica's lock guards.
pub(super) struct LockedState {
    pub state: State,
    /// The Raft state, unless the replica is solo.
    pub member: Option<Box<RaftMember>>,
    pub bypass: BypassState,
}

/// The log, or why there is none.
#[allow(clippy::large_enum_variant, reason = "one per replica, and nearly always open")]
pub(super) enum State {
    Open(Log),
    /// The log is too damaged to serve, or its disk has failed.
    Failed(Arc<str>),
    Deleted,
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("id", &self.id).finish_non_exhaustive()
    }
}

impl State {
    pub(super) fn log(&self) -> Result<&Log, ReplicaError> {
        match self {
            Self::Open(log) => Ok(log),
            Self::Failed(reason) => Err(ReplicaError::Storage(reason.to_string())),
            Self::Deleted => Err(ReplicaError::Deleted),
        }
    }

    pub(super) fn log_mut(&mut self) -> Result<&mut Log, ReplicaError> {
        match self {
            Self::Open(log) => Ok(log),
            Self::Failed(reason) => Err(ReplicaError::Storage(reason.to_string())),
            Self::Deleted => Err(ReplicaError::Deleted),
        }
    }
}

impl Replica {
    /// Wraps an opened or new log. All frames of a solo replica are committed. Otherwise `member` has the commit
    /// position.
    pub(super) fn new(
        id: ReplicaId,
        boot_epoch: i32,
        shared: Arc<Shared>,
        (mut state, member): (State, Option<Box<RaftMember>>),
        durability: Durability,
    ) -> Arc<Self> {
        let (mut role, mut committed) = (Role::Solo { epoch: boot_epoch }, 0);
        if let State::Open(log) = &mut state {
            committed = log.log_end_offset();
            match &member {
                Some(member) => committed = member.high_watermark(),
                None => role = Role::Solo { epoch: begin_solo_epoch(log, boot_epoch) },
            }
            log.settle(committed);
        }
        if let Some(member) = &member {
            // Assume that the last known leader still leads. The actual leader will make contact soon.
            role = Role::Follower { leader: member.voted_leader(), epoch: member.epoch() };
        }
        Arc::new(Self {
            id,
            shared,
            held: RwLock::new(LockedState { state, member, bypass: BypassState::default() }),
            role: ArcSwap::from_pointee(role),
            group: ArcSwapOption::empty(),
            durability: AtomicU8::new(durability as u8),
            announced: AtomicBool::new(false),
            committed: AtomicI64::new(committed),
            listener: OnceLock::new(),
            unreadable: OnceLock::new(),
            syncing: Mutex::new(()),
            captured: AtomicU64::new(0),
            flush_messages: AtomicI64::new(i64::MAX),
            flush_ms: AtomicI64::new(i64::MAX),
            unflushed: AtomicI64::new(0),
            flushing: Mutex::default(),
            paused: AtomicBool::new(false),
            gives_way: AtomicBool::new(false),
            may_give_way: AtomicBool::new(false),
            has_metadata: AtomicBool::new(false),
            replacement: Mutex::default(),
        })
    }

    /// The replica's id, which is never reused.
    pub fn id(&self) -> ReplicaId {
        self.id
    }

    /// The current role. This takes no lock.
    pub fn role(&self) -> Role {
        **self.role.load()
    }

    /// The current leader epoch.
    pub fn leader_epoch(&self) -> i32 {
        self.role().epoch()
    }

    /// The Raft node id, even if the log is unreadable. `None` for a solo replica.
    pub fn node(&self) -> Option<NodeId> {
        let held = self.read();
        let unreadable = || matches!(held.state, State::Failed(_)).then(|| self.unreadable.get().copied()).flatten();
        held.member.as_ref().map(|member| member.node).or_else(unreadable)
    }

    /// Records the node id of a member whose log is unreadable. The member no longer votes and will be replaced.
    pub fn set_unreadable_member(&self, node: NodeId) {
        // This is set only once, at startup.
        let _first_wins = self.unreadable.set(node);
    }

    /// Whether the replica was a Raft member whose node id was lost with the journal. It then stands for whichever
    /// member the metadata expects.
    pub fn has_lost_node_id(&self) -> bool {
        self.has_failed() && matches!(self.role(), Role::Follower { .. }) && self.node().is_none()
    }

    /// Whether the replica's Raft group is running.
    pub fn has_group(&self) -> bool {
        self.group.load().is_some()
    }

    /// Whether the log is unusable because of damage or a disk failure.
    pub fn has_failed(&self) -> bool {
        matches!(self.read().state, State::Failed(_))
    }

    /// Whether the replica must be replaced: its log is unusable, or it has lost records that other members still have.
    pub fn is_damaged(&self) -> bool {
        let held = self.read();
        match &held.state {
            State::Open(log) => {
                let others_vote = held.member.as_ref().is_some_and(|member| !member.is_sole_voter());
                others_vote && !log.quarantined().is_empty()
            }
            State::Failed(_) => true,
            State::Deleted => false,
        }
    }

    /// Changes the role and notifies the listener.
    pub(super) fn set_role(&self, role: Role) {
        if self.role() != role {
            self.role.store(Arc::new(role));
            self.note_change();
            if let Some(listener) = self.listener.get() {
                listener.on_role_change(role);
            }
            self.stir_group();
        }
    }

    /// Ends the results of earlier looks at all replicas.
    pub(super) fn note_change(&self) {
        self.shared.activity.note_change();
    }

    /// Makes the Raft member look at its state again.
    pub(super) fn stir_group(&self) {
        self.group.load().iter().for_each(RaftGroup::stir);
    }

    /// Raises a solo replica's leader epoch above `epoch`. A log that was recreated on an empty disk does not know
    /// which epochs clients have seen.
    pub fn lead_above(&self, epoch: i32) {
        let mut held = self.write();
        let Role::Solo { epoch: own } = self.role() else { return };
        if own > epoch {
            return;
        }
        let above = epoch.saturating_add(1);
        if let State::Open(log) = &mut held.state {
            log.begin_epoch(above);
        }
        drop(held);
        self.set_role(Role::Solo { epoch: above });
    }

    /// Builds the error that redirects a caller to the current leader.
    pub(super) fn not_leader(&self) -> ReplicaError {
        let role = self.role();
        let leader = if let Role::Follower { leader, .. } = role { leader } else { None };
        ReplicaError::NotLeader { leader, epoch: role.epoch() }
    }

    /// The offset that follows the last committed record.
    pub fn high_watermark(&self) -> i64 {
        self.committed.load(Ordering::Acquire)
    }

    /// Sets the listener. Call this once, before the first append.
    pub fn listen(&self, listener: Arc<dyn CommitListener>) {
        let _first_wins = self.listener.set(listener);
    }

    /// The current durability of acknowledged entries.
    pub fn durability(&self) -> Durability {
        match self.durability.load(Ordering::Acquire) {
            0 => Durability::Journaled,
            1 => Durability::WriteCaching,
            _ => Durability::Volatile,
        }
    }

    /// Applies new settings. `flush_messages` and `flush_ms` limit the unsynced data under `write.caching`.
    pub fn configure(self: &Arc<Self>, config: LogConfig, flush_messages: i64, flush_ms: i64) {
        self.flush_messages.store(flush_messages, Ordering::Relaxed);
        let before = self.flush_ms.swap(flush_ms, Ordering::Relaxed);
        if flush_ms < before && self.unflushed.load(Ordering::Acquire) > 0 {
            self.flush_later();
        }
        if let State::Open(log) = &mut self.write().state {
            log.set_config(config);
        }
    }

    /// Checks that the disk has space for `bytes` from a client. The broker's own writes skip this check and may use
    /// the reserve.
    ///
    /// # Errors
    /// Fails if the disk is nearly full.
    pub fn check_free_space(&self, bytes: usize) -> Result<(), ReplicaError> {
        match self.durability() {
            Durability::Volatile => Ok(()),
            _ => self.shared.check_free_space(bytes),
        }
    }

    pub(crate) fn free_space(&self) -> &FreeSpace {
        &self.shared.free_space
    }

    /// Runs a closure on the log under the read lock, which blocks appends.
    ///
    /// # Errors
    /// Fails if the log has failed or was deleted.
    pub fn with_log<T>(&self, with_log: impl FnOnce(&Log) -> T) -> Result<T, ReplicaError> {
        self.read().state.log().map(with_log)
    }

    /// Like [`Self::with_log`], for a closure that reads files. It runs again after a job has loaded what it missed.
    #[doc(hidden)]
    pub async fn read_log<T>(&self, read: impl Fn(&Log) -> T) -> Result<T, ReplicaError> {
        when_cached(|| self.with_log(&read)).await
    }

    /// Appends a complete, verified batch to a solo replica, or returns the original position of a duplicate. The batch
    /// is in the page cache when this returns, and the [`CommitListener`] is called when it is committed.
    ///
    /// # Errors
    /// Fails without writing if the sequence or transaction state is wrong, the replica is a Raft member, or the disk
    /// fails.
    pub fn append_under(
        self: &Arc<Self>,
        batch: &[u8],
        header: &BatchHeader,
        terms: &ProducerConditions,
        now_ms: i64,
    ) -> Result<BatchPosition, ReplicaError> {
        self.append_alone(&Bytes::copy_from_slice(batch), header, AppendCondition::Follows(*terms), now_ms)
    }

    /// Compare-and-append: appends the batch at its own base offset if the log ends at `expected_end`.
    ///
    /// # Errors
    /// Fails without writing if the log ends elsewhere, the replica is a Raft member, or the disk fails.
    pub fn append_at(
        self: &Arc<Self>,
        batch: &[u8],
        header: &BatchHeader,
        expected_end: i64,
        now_ms: i64,
    ) -> Result<BatchPosition, ReplicaError> {
        self.append_alone(&Bytes::copy_from_slice(batch), header, AppendCondition::EndsAt(expected_end), now_ms)
    }

    pub(super) fn append_alone(
        self: &Arc<Self>,
        batch: &Bytes,
        header: &BatchHeader,
        condition: AppendCondition,
        now_ms: i64,
    ) -> Result<BatchPosition, ReplicaError> {
        self.watching_for_stalls(|| self.write_batch(batch, header, condition, now_ms))
    }

    fn write_batch(
        self: &Arc<Self>,
        batch: &Bytes,
        header: &BatchHeader,
        condition: AppendCondition,
        now_ms: i64,
    ) -> Result<BatchPosition, ReplicaError> {
        let mut held = self.write_alone()?;
        let log = held.state.log_mut()?;
        if let Some(duplicate) = condition.check(log, batch, header)? {
            return Ok(duplicate);
        }
        let appended = condition.append(log, batch, header, self.leader_epoch(), now_ms);
        let appended = appended.map_err(|error| self.append_failed(&mut held.state, error))?;
        let log = held.state.log_mut()?;
        log.settle(self.committed.load(Ordering::Acquire));
        let (end, records) = (log.log_end_offset(), i64::from(header.records_count));
        let visible = VisibleData { bytes: batch.len(), ends_transaction: header.is_control() };
        let done = BatchPosition {
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            log_start_offset: log.log_start_offset(),
            duplicate_of: None,
        };
        match self.durability() {
            Durability::Journaled => {
                let this = Arc::clone(self);
                let synced: Completion = Box::new(move |result| this.synced(result, end, visible));
                self.make_durable(&mut held, &[(&appended, batch)], true, Some(synced))?;
                self.unlock_appended(held);
            }
            Durability::WriteCaching => {
                drop(held);
                let this = Arc::clone(self);
                // A power cut must not take a part of a transaction, or the marker that ends it.
                let must_sync = header.attributes.is_transactional();
                // A failed sync has already ended all waits.
                self.when_flushed(records, must_sync, move |flushed| _ = flushed.map(|()| this.commit(end, visible)));
            }
            Durability::Volatile => {
                if appended.opens_segment {
                    self.drop_expired(log);
                }
                drop(held);
                self.commit(end, visible);
            }
        }
        self.shared.note_written(batch.len() as u64);
        Ok(done)
    }

    /// Applies retention to a volatile log at each segment roll, because its memory use cannot wait for the periodic
    /// check.
    fn drop_expired(&self, log: &mut Log) {
        if let Ok(Some(start)) = log.expired_log_start(i64::MIN) {
            // Keep the batch that was just appended until it is visible.
            log.set_log_start(start.min(self.high_watermark()));
            // Deleting from the in-memory disk cannot fail.
            let _ = log.delete_old_segments();
        }
    }

    pub(super) fn append_failed(&self, state: &mut State, error: AppendError) -> ReplicaError {
        match error {
            AppendError::WrongEnd { end, expected } => ReplicaError::WrongEnd { end, expected },
            AppendError::Log(LogError::Io { path, cause }) if is_shortage(&cause) => {
                ReplicaError::Storage(format!("{}: {cause}; nothing was written", path.display()))
            }
            error => self.fail(state, &error.to_string()),
        }
    }

    /// Handles a failed journal write of the entries from `first` on. If the disk was full, they are removed from the
    /// log again. Any other error stops the broker.
    pub(super) fn journal_refused(&self, state: &mut State, error: &JournalError, first: u64) -> ReplicaError {
        match error {
            JournalError::Full { .. } => self.undo_from(state, first, ReplicaError::Storage(error.to_string())),
            _ => self.fail(state, &error.to_string()),
        }
    }

    /// Truncates the entries from `first` on, because the log must not hold entries that the journal lacks. `refused`
    /// is the cause.
    pub(super) fn undo_from(&self, state: &mut State, first: u64, refused: ReplicaError) -> ReplicaError {
        let State::Open(log) = state else { return refused };
        match log.truncate(first) {
            Ok(()) => refused,
            Err(cause) => self.fail(state, &cause.to_string()),
        }
    }

    /// Marks the replica as failed and stops the broker. A failed write or sync is never retried.
    pub(super) fn fail(&self, state: &mut State, reason: &str) -> ReplicaError {
        if matches!(state, State::Open(_)) {
            *state = State::Failed(reason.into());
        }
        self.note_change();
        self.shared.fail(reason);
        if let Some(listener) = self.listener.get() {
            listener.on_failure();
        }
        ReplicaError::Storage(reason.to_owned())
    }

    /// Handles the result of a sync. Runs on the journal's sync thread.
    fn synced(&self, result: Result<(), JournalFailure>, end: i64, visible: VisibleData) {
        match result {
            Ok(()) => self.commit(end, visible),
            Err(failed) => self.sync_failed(&failed),
        }
    }

    /// Reports that the unsynced entries will never become durable.
    pub(super) fn sync_failed(&self, failed: &JournalFailure) {
        self.shared.fail(&failed.to_string());
        if let Some(listener) = self.listener.get() {
            listener.on_failure();
        }
    }

    pub(super) fn commit(&self, end: i64, visible: VisibleData) {
        self.committed.fetch_max(end, Ordering::AcqRel);
        if let Some(listener) = self.listener.get() {
            listener.on_commit(end, visible);
        }
    }

    /// Quarantines a range that the scrub found corrupt. Returns true if the damage was not known before.
    pub(super) fn set_aside(&self, bad: &CorruptRange) -> bool {
        match &mut self.write().state {
            State::Open(log) => {
                self.note_change();
                log.set_aside(bad)
            }
            _ => false,
        }
    }

    /// Removes the state of producers that have been idle for too long.
    pub fn expire_producers(&self, now_ms: i64) {
        if let State::Open(log) = &mut self.write().state {
            log.expire_producers(now_ms);
        }
    }

    /// Removes the log from the replica. Later appends and reads fail.
    pub(super) fn take(&self) -> State {
        self.replace(State::Deleted)
    }

    /// Replaces the log and returns the previous one.
    pub(super) fn replace(&self, state: State) -> State {
        // Wait for a running sync, which still needs the files.
        let _syncing = self.syncing.lock();
        let former = std::mem::replace(&mut self.write().state, state);
        self.note_change();
        former
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, LockedState> {
        self.held.read()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, LockedState> {
        self.held.write()
    }

    /// Takes the write lock of a solo replica. Fails for a Raft member.
    pub(super) fn write_alone(&self) -> Result<RwLockWriteGuard<'_, LockedState>, ReplicaError> {
        let held = self.write();
        if held.member.is_some() { Err(self.not_leader()) } else { Ok(held) }
    }
}

/// Starts and returns a solo replica's new leader epoch, which follows those in its log.
fn begin_solo_epoch(log: &mut Log, boot_epoch: i32) -> i32 {
    let epoch = boot_epoch.max(log.last_leader_epoch().saturating_add(i32::from(log.next_index() > 1)));
    log.begin_epoch(epoch);
    epoch
}

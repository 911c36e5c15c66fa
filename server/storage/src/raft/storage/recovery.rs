//! Restores the replicas at startup by opening each log at its checkpoint, or at a later `Synced` record, and replaying the journal in order.
//!
//! Frames are always rewritten, because after `kill -9` or a failed sync the page cache can show bytes that are not on
//! disk. Complete frames after the checkpoint are kept only if the journal is damaged or the log bypasses it. `logs`
//! opens the individual logs, and `torn` makes up for a torn tail.

mod logs;
mod torn;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use uuid::Uuid;

use super::{boot::LastShutdown, captured_state::CapturedState, directory::ReplicaKey};
use crate::{
    journal::{
        self, Damage, Journal, JournalConfig, Lsn, OwnedRecord, Record, ReplicaId, SyncedLog, TornTail, Truncations,
    },
    log::{AppendError, InternalKind, Log, SurplusFrame},
    os::{
        disk::{FileSystem, SharedDisk},
        random::Random,
    },
    raft::{consensus::RecoveredMember, error::StorageError, node_id::NodeId, replica::State},
};

/// The result of recovery.
pub(in crate::raft) struct RecoveryOutcome {
    pub journal: Journal,
    pub boot_epoch: i32,
    pub next_replica_id: u64,
    pub replicas: BTreeMap<ReplicaId, RecoveredReplica>,
    /// The topic of each directory whose replica the journal has created and deleted.
    pub former_topics: BTreeMap<String, Uuid>,
    /// The number of journal bytes replayed. The next startup replays them again unless a checkpoint is written first.
    pub replayed: u64,
    /// The recovered state does not follow from the last checkpoint, so a new checkpoint must precede further writes.
    /// Either segments stood in for a damaged journal, or a log lost its tail and its start offset passed the remaining
    /// records.
    pub repaired: bool,
}

impl RecoveryOutcome {
    /// Whether all logs are on this file system, with no other disk mounted inside the directory.
    pub fn lies_on(&self, file_system: &dyn FileSystem, dir: &Path) -> bool {
        let mut open = self.replicas.values().filter(|found| matches!(found.state, State::Open(_)));
        open.all(|found| file_system.holds(&dir.join(&found.dir)))
    }
}

/// A recovered replica.
pub(in crate::raft) struct RecoveredReplica {
    pub key: ReplicaKey,
    pub dir: String,
    pub state: State,
    pub last: CapturedState,
    /// The journal has records for this log that could not be applied.
    pub lacks_records: bool,
    /// The state at which the log was opened, if that is newer than the checkpoint.
    pub synced: Option<SyncedLog>,
    /// Journal records before this position are covered by the checkpoint or predate the replica.
    since: Lsn,
}

impl RecoveredReplica {
    fn new(key: ReplicaKey, dir: String, state: State, last: CapturedState) -> Self {
        let since = last.lsn;
        Self { key, dir, state, last, lacks_records: false, synced: None, since }
    }

    /// Gives up a member that may have lost votes or acknowledged entries, and returns whether that changed anything. A
    /// sole voter continues like a solo replica, because no other member relies on it.
    fn give_up(&mut self) -> bool {
        let Some(member) = self.last.member.as_mut().filter(|member| !member.kept.given_up) else { return false };
        member.kept.given_up = self.state.log_mut().map_or(true, |log| !member.is_sole_voter(log));
        member.kept.given_up
    }
}

struct Rebuild<'a> {
    disk: &'a SharedDisk,
    dir: &'a Path,
    replicas: BTreeMap<ReplicaId, RecoveredReplica>,
    next_replica_id: u64,
    last_boot_epoch: i32,
    /// The journal position of each replica's last snapshot installation.
    installs: BTreeMap<ReplicaId, Lsn>,
    /// The final log start offsets in the journal.
    starts: BTreeMap<ReplicaId, i64>,
    /// Each replica's last `Synced` record.
    synced_logs: BTreeMap<ReplicaId, SyncedLog>,
    /// The Raft index after each replica's last frame in the journal.
    next_indexes: BTreeMap<ReplicaId, u64>,
    /// The frames from there on, and the bytes that may still be read for other logs.
    surplus: BTreeMap<ReplicaId, Vec<SurplusFrame>>,
    surplus_bytes_left: usize,
    /// The truncations in the journal.
    truncates: Truncations,
    /// The replicas that the journal deletes. They are neither opened nor created, because another replica may own
    /// their directory.
    deletes: BTreeSet<ReplicaId>,
    former_topics: BTreeMap<String, Uuid>,
    /// The start of the replay. A log captured before this position was unavailable when the checkpoint was written.
    replay_from: Lsn,
    /// The journal has lost records or its newest checkpoint, so complete frames in the segments are kept.
    damaged: bool,
    repaired: bool,
}

/// The context in which recovery runs.
#[derive(Debug, Clone, Copy)]
pub(in crate::raft) struct RecoveryContext {
    /// How the previous process ended.
    pub ended: LastShutdown,
    /// Also opens members that were given up, so that an operator can inspect them.
    pub opens_given_up: bool,
    /// The leader epochs that may have been used after a backup of this directory.
    pub skipped_epochs: i32,
}

/// Recovers the logs from the journal and opens the journal for writing. The journal has its own handle of the disk,
/// because it needs the space of a removed file at once.
///
/// # Errors
/// Fails on an I/O error, a newer format or an unreadable journal.
pub(in crate::raft) fn recover(
    (journal_disk, disk): (&SharedDisk, &SharedDisk),
    dir: &Path,
    config: JournalConfig,
    random: &Random,
    RecoveryContext { ended, opens_given_up, skipped_epochs }: RecoveryContext,
) -> Result<RecoveryOutcome, StorageError> {
    let recovery = journal::recover(journal_disk, &dir.join("journal"), config)?;
    let damaged = report_damage(&recovery);
    let mut rebuild = Rebuild {
        disk,
        dir,
        replicas: BTreeMap::new(),
        next_replica_id: 0,
        last_boot_epoch: -1,
        installs: recovery.installs().clone(),
        starts: recovery.log_starts().clone(),
        synced_logs: recovery.synced_logs().clone(),
        next_indexes: recovery.next_indexes().clone(),
        surplus: BTreeMap::new(),
        surplus_bytes_left: if recovery.torn().is_some() && !damaged { torn::SURPLUS_BYTES_MAX } else { 0 },
        truncates: recovery.truncates().clone(),
        deletes: recovery.deletes().clone(),
        former_topics: BTreeMap::new(),
        replay_from: recovery.checkpoint().map_or(Lsn(0), |checkpoint| checkpoint.replay_from),
        damaged,
        repaired: damaged,
    };
    if let Some(checkpoint) = recovery.checkpoint() {
        rebuild.next_replica_id = checkpoint.next_replica_id;
        rebuild.last_boot_epoch = checkpoint.boot_epoch;
        for replica in &checkpoint.replicas {
            rebuild.open(replica)?;
        }
    }
    recovery.replay(|end, record| rebuild.take(end, record))?;
    if damaged {
        rebuild.adopt(recovery.end())?;
    }
    let torn = recovery.torn();
    let skipped_epochs = if rebuild.last_boot_epoch < super::restore::SKIPPING_EPOCH_MAX { skipped_epochs } else { 0 };
    let boot_epoch = rebuild.last_boot_epoch.saturating_add(1 + skipped_epochs);
    rebuild.note_doubts(torn, recovery.tail(), boot_epoch)?;
    rebuild.append_surplus()?;
    if damaged && !super::lost_creations::are_possible(disk, dir) {
        super::lost_creations::note_damage(disk, dir)?;
    }
    rebuild.replay_manifests();
    rebuild.give_up_members(recovery.damage());
    // The damaged checkpoint may have recorded that members were given up.
    if ended == LastShutdown::Uncached || recovery.bad_checkpoint().is_some() {
        rebuild.give_up_uncached();
    }
    if ended != LastShutdown::Clean {
        rebuild.distrust_cache()?;
    }
    if !opens_given_up {
        rebuild.refuse_given_up();
    }
    rebuild.report();
    let Rebuild { mut replicas, former_topics, next_replica_id, replay_from, repaired, .. } = rebuild;
    for found in replicas.values_mut() {
        // A damaged journal is discarded at once, so it cannot keep records for later.
        found.lacks_records &= !damaged && matches!(found.state, State::Failed(_));
        // New records take the positions of a lost tail, and the next checkpoint must not claim to cover them.
        found.last.lsn = found.last.lsn.min(recovery.end());
    }
    let replayed = recovery.end().0.saturating_sub(replay_from.0);

    let journal = recovery.start(boot_epoch, random.u64())?;
    // This record overwrites the torn bytes, so it must carry the information that they existed.
    let started = journal.append(&Record::BootEpoch { epoch: boot_epoch, torn, nonce: random.u64() }, None)?;
    // Clients will see this epoch, so it must not be reused after a power cut.
    journal.sync_blocking(started)?;
    Ok(RecoveryOutcome { journal, boot_epoch, next_replica_id, replicas, former_topics, replayed, repaired })
}

/// Logs what is damaged, and returns whether anything is.
fn report_damage(recovery: &journal::Recovery) -> bool {
    for damage in recovery.damage() {
        tracing::error!(from = damage.from.0, to = damage.to.0, "the journal is damaged: recovering from the segments");
    }
    if let Some(path) = recovery.bad_checkpoint() {
        tracing::error!(path = %path.display(), "the checkpoint is damaged: recovering from the previous checkpoint and the segments");
    }
    !recovery.damage().is_empty() || recovery.bad_checkpoint().is_some() || recovery.is_unreadable()
}

impl Rebuild<'_> {
    /// Gives up the members affected by journal damage. The lost range may have held a vote, which could then be cast
    /// twice, and the log may no longer match the group's. These members rejoin with a new incarnation.
    fn give_up_members(&mut self, damage: &[Damage]) {
        for (id, found) in &mut self.replicas {
            let lost = |damage: &Damage| damage.to > found.since && damage.only.is_none_or(|only| only == *id);
            let incomplete = matches!(&found.state, State::Open(log) if !log.quarantined().is_empty());
            if (incomplete || damage.iter().any(lost)) && found.give_up() {
                tracing::error!(log = found.dir, incomplete, "this Raft member has lost records or votes");
                self.repaired = true;
            }
        }
    }

    /// Brings the lists of slices up to the last applied frame. A member whose list may differ from the others is given up.
    fn replay_manifests(&mut self) {
        for found in self.replicas.values_mut() {
            let State::Open(log) = &mut found.state else { continue };
            let applied = |member: &RecoveredMember| member.kept.committed.map_or(0, |(index, ..)| index + 1);
            if let Err(error) = log.replay_manifest(found.last.member.as_ref().map_or(u64::MAX, applied)) {
                tracing::error!(log = found.dir, %error, "the list of the partition's slices is incomplete");
                self.repaired |= found.give_up();
            }
        }
    }

    /// Marks members as unconfirmed, because the torn tail may have held a vote or an acknowledged entry. Sole voters
    /// are exempt, since no other member relied on them.
    fn mark_unconfirmed(&mut self, torn: Option<TornTail>, end: Lsn) {
        let Some(torn) = torn else { return };
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::TornTailTrusted.is_planted() {
            return;
        }
        let concerns =
            |id: &ReplicaId, found: &RecoveredReplica| torn.only.is_none_or(|only| only == *id) && end > found.last.lsn;
        for (_, found) in self.replicas.iter_mut().filter(|(id, found)| concerns(id, found)) {
            let (State::Open(log), Some(member)) = (&mut found.state, found.last.member.as_mut()) else { continue };
            member.kept.unconfirmed = member.kept.unconfirmed || !member.is_sole_voter(log);
        }
    }

    /// Gives up the members that use write caching. They may have lost acknowledged entries with the page cache, and
    /// must not vote as if they had them.
    fn give_up_uncached(&mut self) {
        for found in self.replicas.values_mut().filter(|found| found.last.unjournaled) {
            if found.give_up() {
                tracing::error!(
                    log = found.dir,
                    "the machine went down, so records that write.caching had not synced may be lost"
                );
                self.repaired = true;
            } else if found.last.member.is_none() {
                tracing::warn!(
                    log = found.dir,
                    "the machine went down, so the records since the last sync may be lost"
                );
            }
        }
    }

    /// Ensures that truncations of write-caching logs reach the disk before new data is written there. Recovery accepts
    /// complete frames after their checkpoint, so a power cut could otherwise resurrect truncated frames.
    fn distrust_cache(&mut self) -> Result<(), StorageError> {
        for found in self.replicas.values_mut().filter(|found| found.last.unjournaled) {
            if let State::Open(log) = &mut found.state {
                log.distrust_cache()?;
                self.repaired = true;
            }
        }
        Ok(())
    }

    /// Marks the members that were given up, now or at an earlier startup, as failed.
    fn refuse_given_up(&mut self) {
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::OldIncarnationRejoins.is_planted() {
            return;
        }
        for found in self.replicas.values_mut() {
            if found.last.member.as_ref().is_some_and(|member| member.kept.given_up) {
                let reason = "this replica may have lost votes or acknowledged records and must be replaced";
                tracing::error!(log = found.dir, reason);
                found.state = State::Failed(reason.into());
            }
        }
    }

    /// Logs the offset ranges that cannot be served.
    fn report(&self) {
        for found in self.replicas.values() {
            let State::Open(log) = &found.state else { continue };
            for (from, to) in log.quarantined() {
                let log = log.dir().display();
                tracing::error!(%log, from, to, "offsets are damaged or lost: reads of them are refused");
            }
        }
    }

    /// Replays one record, which ends at position `end`.
    fn take(&mut self, end: Lsn, record: OwnedRecord) -> Result<(), StorageError> {
        match record {
            OwnedRecord::BootEpoch { epoch, torn } => {
                self.last_boot_epoch = self.last_boot_epoch.max(epoch);
                self.mark_unconfirmed(torn, end);
            }
            OwnedRecord::CreateReplica { replica, topic_id, partition, dir } => {
                self.next_replica_id = self.next_replica_id.max(replica.0.saturating_add(1));
                if !self.replicas.contains_key(&replica) {
                    self.create((end, replica), (Uuid::from_bytes(topic_id), partition), dir, None)?;
                }
            }
            OwnedRecord::CreateMember { replica, topic_id, partition, node, dir, membership } => {
                self.next_replica_id = self.next_replica_id.max(replica.0.saturating_add(1));
                if !self.replicas.contains_key(&replica) {
                    let first = (!membership.is_empty()).then(|| membership.to_vec());
                    let member = RecoveredMember::new(NodeId::from(node), first);
                    self.create((end, replica), (Uuid::from_bytes(topic_id), partition), dir, Some(member))?;
                }
            }
            OwnedRecord::DeleteReplica { replica } => {
                // `clear_leftovers` removes the directory if it still exists.
                self.replicas.remove(&replica);
            }
            OwnedRecord::Entry { replica, index, frame, base_offset, leader_epoch, opens_segment } => {
                if let Some(member) = self.member_behind(replica, end) {
                    member.note_frame(index, leader_epoch, &frame);
                }
                self.take_frame((end, replica), (index, base_offset), &frame, opens_segment)?;
            }
            OwnedRecord::Truncate { replica, next_index, .. } => {
                if let Some(member) = self.member_behind(replica, end) {
                    member.truncate(next_index);
                }
                // For a log that bypasses the journal, the record only means that the checkpointed end is no longer
                // valid.
                let unjournaled = self.replicas.get(&replica).is_some_and(|found| found.last.unjournaled);
                if let Some(log) = self.log_behind(replica, end).filter(|_| !unjournaled) {
                    let truncated = log.truncate(next_index).map_err(AppendError::from);
                    self.evaluate(replica, truncated)?;
                }
            }
            OwnedRecord::LogStart { replica, log_start_offset } => {
                if let Some(log) = self.log_behind(replica, end) {
                    let jumps = log_start_offset > log.log_end_offset();
                    log.restore_log_start(log_start_offset);
                    self.repaired |= jumps;
                }
            }
            OwnedRecord::Vote { replica, term, node, committed } => {
                if let Some(member) = self.member_behind(replica, end) {
                    member.vote = Some((term, node, committed));
                }
            }
            OwnedRecord::Join { replica, node, term, committed } => {
                if let Some(found) = self.replicas.get_mut(&replica).filter(|found| end > found.last.lsn) {
                    found.last.member = node.map(|node| RecoveredMember::joined(NodeId::from(node), term, committed));
                }
            }
            OwnedRecord::Synced { replica, synced } => self.take_synced(end, replica, &synced)?,
            OwnedRecord::Install { replica, installed } => self.install(end, replica, &installed)?,
            OwnedRecord::Reset { replica, next_index, next_offset, leader_epoch } => {
                if let Some(log) = self.log_behind(replica, end) {
                    let reset = log.reset(next_index, next_offset, leader_epoch).map_err(AppendError::from);
                    self.evaluate(replica, reset)?;
                }
            }
        }
        Ok(())
    }

    /// The log was usually opened at this record or a later one. After damage, it may lack the synced frames.
    fn take_synced(&mut self, end: Lsn, replica: ReplicaId, synced: &SyncedLog) -> Result<(), StorageError> {
        let lowest = self.truncates.lowest_since(replica, synced.captured);
        let (next_index, next_offset) =
            lowest.unwrap_or((u64::MAX, 0)).min((synced.end.next_index, synced.end.next_offset));
        if let Some(log) = self.log_behind(replica, end) {
            let skipped = skip_lost(log, next_index, next_offset);
            log.restore_log_start(synced.log_start_offset);
            return self.evaluate(replica, skipped);
        }
        if let Some(found) = self.replicas.get_mut(&replica) {
            found.lacks_records |= end > found.last.lsn;
        }
        Ok(())
    }

    /// Replays a frame into its log.
    fn take_frame(
        &mut self,
        (end, replica): (Lsn, ReplicaId),
        (index, base_offset): (u64, i64),
        frame: &[u8],
        opens_segment: bool,
    ) -> Result<(), StorageError> {
        if let Some(log) = self.log_behind(replica, end) {
            let replayed = skip_lost(log, index, base_offset).and_then(|()| log.replay(index, frame, opens_segment));
            return self.evaluate(replica, replayed);
        }
        if let Some(found) = self.replicas.get_mut(&replica) {
            found.lacks_records |= end > found.last.lsn;
        }
        Ok(())
    }

    /// The replica's log, unless its synced files already contain the record that ends at `end`.
    fn log_behind(&mut self, replica: ReplicaId, end: Lsn) -> Option<&mut Log> {
        let is_behind =
            |found: &&mut RecoveredReplica| end > found.synced.map_or(found.last.lsn, |synced| synced.captured);
        match &mut self.replicas.get_mut(&replica).filter(is_behind)?.state {
            State::Open(log) => Some(log),
            _ => None,
        }
    }

    /// The replica's Raft state, unless the checkpoint already covers the record that ends at `end`.
    fn member_behind(&mut self, replica: ReplicaId, end: Lsn) -> Option<&mut RecoveredMember> {
        let found = self.replicas.get_mut(&replica).filter(|found| end > found.last.lsn)?;
        found.last.member.as_mut()
    }

    /// Marks only this replica as failed if its log rejected a journal record.
    fn evaluate(&mut self, replica: ReplicaId, result: Result<(), AppendError>) -> Result<(), StorageError> {
        let (Err(error), Some(found)) = (result, self.replicas.get(&replica)) else { return Ok(()) };
        let dir = found.dir.clone();
        let state = match error {
            AppendError::Log(error) => self.refuse(&dir, error)?,
            error => {
                tracing::error!(log = dir, %error, "log and journal disagree: the log cannot be served");
                State::Failed(error.to_string().into())
            }
        };
        if let Some(found) = self.replicas.get_mut(&replica) {
            (found.state, found.lacks_records) = (state, true);
        }
        Ok(())
    }
}

/// Skips lost frames up to `index`. Void frames fill their indexes and their offsets are quarantined, so that later
/// frames can be kept.
fn skip_lost(log: &mut Log, index: u64, base_offset: i64) -> Result<(), AppendError> {
    if index > log.next_index() {
        let (from, epoch) = (log.log_end_offset(), log.last_leader_epoch().max(0));
        while log.next_index() < index {
            log.append_internal(InternalKind::Void, b"lost", epoch)?;
        }
        if base_offset > from {
            log.quarantine(from, base_offset);
        }
    }
    Ok(())
}

//! Putting replicas together at start: each log as its checkpoint left it, then the journal's records in their order.
//!
//! Frames are written again, never compared: after kill -9 or a failed sync the page cache can show bytes that the disk
//! lacks. Only where the journal itself is damaged, or a log bypasses it, whole frames behind the checkpoint are kept.
//! Not here: the journal's bytes, a log's files, how each is opened (`logs`).

mod logs;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use uuid::Uuid;

use super::{boot::Ended, captured::Captured, directory::ReplicaKey};
use crate::{
    journal::{self, Damage, Journal, JournalConfig, Lsn, OwnedRecord, Record, ReplicaId, Torn, Truncates},
    log::{AppendError, InternalKind, Log},
    os::{
        disk::{FileSystem, SharedDisk},
        random::Random,
    },
    raft::{consensus::RecoveredMember, error::StorageError, node_id::NodeId, replica::State},
};

/// What a start finds.
pub(in crate::raft) struct Recovered {
    pub journal: Journal,
    pub boot_epoch: i32,
    pub next_replica_id: u64,
    pub replicas: BTreeMap<ReplicaId, Found>,
    /// Bytes of the journal that were read. The next start reads them again, if no checkpoint comes before.
    pub replayed: u64,
    /// What was found is not what the last checkpoint leads to: another must make it last before anything is built on it. The
    /// journal was damaged and segments stood in for it; or a log lost its end, and its start jumped over what is left.
    pub mended: bool,
}

impl Recovered {
    /// Whether every log here is on this file system, and none on another disk that has its place in the directory.
    pub fn lies_on(&self, file_system: &dyn FileSystem, dir: &Path) -> bool {
        let mut open = self.replicas.values().filter(|found| matches!(found.state, State::Open(_)));
        open.all(|found| file_system.holds(&dir.join(&found.dir)))
    }
}

/// One replica that was there.
pub(in crate::raft) struct Found {
    pub key: ReplicaKey,
    pub dir: String,
    pub state: State,
    pub last: Captured,
    /// The journal has records for its log, which could not be opened, or did not take them.
    pub lacks_records: bool,
    /// What the journal said of it before is known otherwise: from the checkpoint, or there was nothing.
    since: Lsn,
}

impl Found {
    fn new(key: ReplicaKey, dir: String, state: State, last: Captured) -> Self {
        let since = last.lsn;
        Self { key, dir, state, last, lacks_records: false, since }
    }

    /// Gives up a member whose promises may be lost. One that is its group's only voter promised nothing to others, and goes on, as
    /// a replica that is alone does. Whether that is news.
    fn give_up(&mut self) -> bool {
        let Some(member) = self.last.member.as_mut().filter(|member| !member.kept.given_up) else { return false };
        member.kept.given_up = self.state.log_mut().map_or(true, |log| !member.is_sole_voter(log));
        member.kept.given_up
    }
}

struct Rebuild<'a> {
    disk: &'a SharedDisk,
    dir: &'a Path,
    replicas: BTreeMap<ReplicaId, Found>,
    next_replica_id: u64,
    last_boot_epoch: i32,
    /// Where the journal gives replicas another log for the last time.
    installs: BTreeMap<ReplicaId, Lsn>,
    /// Where it lets them start in the end.
    starts: BTreeMap<ReplicaId, i64>,
    /// Where it takes back what their logs ended with.
    truncates: Truncates,
    /// Whom it deletes in the end: nothing of them is opened or made, as another replica may have their directory.
    deletes: BTreeSet<ReplicaId>,
    /// Where the journal begins. A log that was captured before this place was missing when the checkpoint was written.
    replay_from: Lsn,
    /// The journal lacks records, or its newest checkpoint: whole frames in the segments are kept.
    damaged: bool,
    mended: bool,
}

/// What a start knows of the one before, and what for it is.
#[derive(Debug, Clone, Copy)]
pub(in crate::raft) struct Circumstances {
    /// What became of the process before.
    pub ended: Ended,
    /// Members that were given up are opened all the same: an operator looks at them.
    pub opens_given_up: bool,
}

/// Reads journal and logs, and readies the journal to go on.
///
/// # Errors
/// The disk's, a newer format, or a journal that cannot be read.
pub(in crate::raft) fn recover(
    disk: &SharedDisk,
    dir: &Path,
    config: JournalConfig,
    random: &Random,
    Circumstances { ended, opens_given_up }: Circumstances,
) -> Result<Recovered, StorageError> {
    let recovery = journal::recover(disk, &dir.join("journal"), config)?;
    for damage in recovery.damage() {
        tracing::error!(from = damage.from.0, to = damage.to.0, "journal is damaged: the segments' own copy is used");
    }
    if let Some(path) = recovery.bad_checkpoint() {
        tracing::error!(path = %path.display(), "checkpoint is damaged: the one before it and the segments' own copy are used");
    }
    let damaged = !recovery.damage().is_empty() || recovery.bad_checkpoint().is_some() || recovery.is_unreadable();
    let mut rebuild = Rebuild {
        disk,
        dir,
        replicas: BTreeMap::new(),
        next_replica_id: 0,
        last_boot_epoch: -1,
        installs: recovery.installs().clone(),
        starts: recovery.log_starts().clone(),
        truncates: recovery.truncates().clone(),
        deletes: recovery.deletes().clone(),
        replay_from: recovery.checkpoint().map_or(Lsn(0), |checkpoint| checkpoint.replay_from),
        damaged,
        mended: damaged,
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
    rebuild.doubt(torn, Lsn(u64::MAX));
    rebuild.give_up_members(recovery.damage());
    // the newest checkpoint would say who was given up before
    if ended == Ended::Uncached || recovery.bad_checkpoint().is_some() {
        rebuild.give_up_uncached();
    }
    if ended != Ended::Clean {
        rebuild.distrust_cache()?;
    }
    if !opens_given_up {
        rebuild.refuse_given_up();
    }
    rebuild.report();
    let Rebuild { mut replicas, next_replica_id, last_boot_epoch, replay_from, mended, .. } = rebuild;
    for found in replicas.values_mut() {
        // a damaged journal is left behind at once
        found.lacks_records &= !damaged && matches!(found.state, State::Failed(_));
    }
    let replayed = recovery.end().0.saturating_sub(replay_from.0);
    let boot_epoch = last_boot_epoch.saturating_add(1);
    let journal = recovery.start(boot_epoch, random.u64())?;
    // it lies where the torn bytes lay: who knows of it knows of them
    let started = journal.append(&Record::BootEpoch { epoch: boot_epoch, torn, nonce: random.u64() }, None)?;
    // clients will see this epoch: it must not come again after a power cut
    journal.sync_blocking(started)?;
    Ok(Recovered { journal, boot_epoch, next_replica_id, replicas, replayed, mended })
}

impl Rebuild<'_> {
    /// A stretch of the journal that is lost may have held votes: whoever voted and does not know it would vote twice. And what
    /// lies in no order that the others have is no log of the group any more. Such members come back under another name.
    fn give_up_members(&mut self, damage: &[Damage]) {
        for (id, found) in &mut self.replicas {
            let lost = |damage: &Damage| damage.to > found.since && damage.only.is_none_or(|only| only == *id);
            let incomplete = matches!(&found.state, State::Open(log) if !log.quarantined().is_empty());
            if (incomplete || damage.iter().any(lost)) && found.give_up() {
                tracing::error!(log = found.dir, incomplete, "a part of this log is lost, or of what it had promised");
                self.mended = true;
            }
        }
    }

    /// A torn end of the journal may have been a member's promise: the others must confirm its log before it promises more. What
    /// its group's only voter lost was promised to nobody.
    fn doubt(&mut self, torn: Option<Torn>, end: Lsn) {
        let Some(torn) = torn else { return };
        #[cfg(test)]
        if crate::os::planted::Bug::TornTailTrusted.is_planted() {
            return;
        }
        let concerns = |id: &ReplicaId, found: &Found| torn.only.is_none_or(|only| only == *id) && end > found.last.lsn;
        for (_, found) in self.replicas.iter_mut().filter(|(id, found)| concerns(id, found)) {
            let (State::Open(log), Some(member)) = (&mut found.state, found.last.member.as_mut()) else { continue };
            member.kept.unconfirmed = member.kept.unconfirmed || !member.is_sole_voter(log);
        }
    }

    /// Under write caching a member acknowledges what the page cache alone has. Whoever may have lost that must not vote as if
    /// it had it.
    fn give_up_uncached(&mut self) {
        for found in self.replicas.values_mut().filter(|found| found.last.unjournaled) {
            if found.give_up() {
                tracing::error!(
                    log = found.dir,
                    "the machine went down, and with it what write.caching had not synced"
                );
                self.mended = true;
            }
        }
    }

    /// Whole frames behind the checkpoint are taken for logs that bypass the journal. What a start, this or an earlier one, cut off
    /// there must be off the disk before anything else may lie in its place, or a power cut brings it back.
    fn distrust_cache(&mut self) -> Result<(), StorageError> {
        for found in self.replicas.values_mut().filter(|found| found.last.unjournaled) {
            if let State::Open(log) = &mut found.state {
                log.distrust_cache()?;
                self.mended = true;
            }
        }
        Ok(())
    }

    /// Members that were given up, now or at an earlier start, serve nothing.
    fn refuse_given_up(&mut self) {
        #[cfg(test)]
        if crate::os::planted::Bug::OldIncarnationRejoins.is_planted() {
            return;
        }
        for found in self.replicas.values_mut() {
            if found.last.member.as_ref().is_some_and(|member| member.kept.given_up) {
                let reason = "what this member of a group has promised may be lost: it must come back as a new one";
                tracing::error!(log = found.dir, reason);
                found.state = State::Failed(reason.into());
            }
        }
    }

    /// Says what cannot be served.
    fn report(&self) {
        for found in self.replicas.values() {
            let State::Open(log) = &found.state else { continue };
            for (from, to) in log.quarantined() {
                let log = log.dir().display();
                tracing::error!(%log, from, to, "offsets are damaged or lost: reads of them are refused");
            }
        }
    }

    /// Takes in one record; `end` is the position behind it.
    fn take(&mut self, end: Lsn, record: OwnedRecord) -> Result<(), StorageError> {
        match record {
            OwnedRecord::BootEpoch { epoch, torn } => {
                self.last_boot_epoch = self.last_boot_epoch.max(epoch);
                self.doubt(torn, end);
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
                // its directory may be there still, under its own name or another: `clear_leftovers` sees to it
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
                // of entries that bypass the journal it tells only that the checkpoint is not the end any more
                let unjournaled = self.replicas.get(&replica).is_some_and(|found| found.last.unjournaled);
                if let Some(log) = self.log_behind(replica, end).filter(|_| !unjournaled) {
                    let truncated = log.truncate(next_index).map_err(AppendError::from);
                    self.judge(replica, truncated)?;
                }
            }
            OwnedRecord::LogStart { replica, log_start_offset } => {
                if let Some(log) = self.log_behind(replica, end) {
                    let jumps = log_start_offset > log.log_end_offset();
                    log.restore_log_start(log_start_offset);
                    self.mended |= jumps;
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
            OwnedRecord::Install { replica, installed } => self.install(end, replica, &installed)?,
            OwnedRecord::Reset { replica, next_index, next_offset, leader_epoch } => {
                if let Some(log) = self.log_behind(replica, end) {
                    let reset = log.reset(next_index, next_offset, leader_epoch).map_err(AppendError::from);
                    self.judge(replica, reset)?;
                }
            }
        }
        Ok(())
    }

    /// Gives a frame to the log that it belongs to.
    fn take_frame(
        &mut self,
        (end, replica): (Lsn, ReplicaId),
        (index, base_offset): (u64, i64),
        frame: &[u8],
        opens_segment: bool,
    ) -> Result<(), StorageError> {
        if let Some(log) = self.log_behind(replica, end) {
            let replayed = skip_lost(log, index, base_offset).and_then(|()| log.replay(index, frame, opens_segment));
            return self.judge(replica, replayed);
        }
        if let Some(found) = self.replicas.get_mut(&replica) {
            found.lacks_records |= end > found.last.lsn;
        }
        Ok(())
    }

    /// The log of a replica, if the record is not in its files yet.
    fn log_behind(&mut self, replica: ReplicaId, end: Lsn) -> Option<&mut Log> {
        let found = self.replicas.get_mut(&replica).filter(|found| end > found.last.lsn)?;
        match &mut found.state {
            State::Open(log) => Some(log),
            _ => None,
        }
    }

    /// What is known of a member of a group, if the record is not in its checkpoint yet.
    fn member_behind(&mut self, replica: ReplicaId, end: Lsn) -> Option<&mut RecoveredMember> {
        let found = self.replicas.get_mut(&replica).filter(|found| end > found.last.lsn)?;
        found.last.member.as_mut()
    }

    /// A log that does not take what the journal has for it is refused alone.
    fn judge(&mut self, replica: ReplicaId, result: Result<(), AppendError>) -> Result<(), StorageError> {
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

/// Goes to the place of a frame. Frames between it and the log's end are lost: void frames take their indexes, reads of their
/// offsets are refused, and what comes after them is kept.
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

//! Opens a journal: finds the newest checkpoint, scans the records after it, and prepares the writer.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::IoSlice,
    path::{Path, PathBuf},
};

use super::{
    checkpoint::{self, Checkpoint, LogEnd, ReplicaCheckpoint},
    emergency,
    error::JournalError,
    file::{FILE_HEADER_LEN, FoundHeader, JournalFile, at, is_temporary, sequence_of},
    former,
    mark::Mark,
    record::{KIND_MAX, Lsn, OwnedRecord, ReplicaId, SyncedLog, TornTail},
    rewrite, salt,
    salvage::{self, ReplayStart},
    scan::{Damage, Part, Scanner},
    tail::TailContents,
    writer::{Journal, JournalConfig, Start},
};
use crate::os::disk::SharedDisk;

/// The truncations of each log: the journal position, and the first removed index and offset.
#[derive(Debug, Clone, Default)]
pub struct Truncations(BTreeMap<ReplicaId, Vec<(Lsn, u64, i64)>>);

impl Truncations {
    /// The lowest index and offset to which a log was truncated after `since`. The log is unchanged below them.
    pub fn lowest_since(&self, replica: ReplicaId, since: Lsn) -> Option<(u64, i64)> {
        let since = self.0.get(&replica)?.iter().filter(|(at, ..)| *at > since);
        since.map(|(_, next_index, next_offset)| (*next_index, *next_offset)).min()
    }
}

/// A journal that has been read but is not open for writing yet.
#[derive(Debug)]
pub struct Recovery {
    disk: SharedDisk,
    dir: PathBuf,
    config: JournalConfig,
    generation: u64,
    checkpoint: Option<Checkpoint>,
    bad_checkpoint: Option<PathBuf>,
    parts: Vec<Part>,
    /// The part in which the stream ends. Later parts are empty.
    last_part: usize,
    end: Lsn,
    chain: u32,
    /// Everything below this position is known to be synced.
    synced: Lsn,
    damage: Vec<Damage>,
    log_starts: BTreeMap<ReplicaId, i64>,
    installs: BTreeMap<ReplicaId, Lsn>,
    synced_logs: BTreeMap<ReplicaId, SyncedLog>,
    truncates: Truncations,
    deletes: BTreeSet<ReplicaId>,
    next_indexes: BTreeMap<ReplicaId, u64>,
    tail: TailContents,
    torn: Option<TornTail>,
    /// A file outside `parts` is unreadable.
    unreadable: bool,
    next_sequence: u64,
    unused: Vec<PathBuf>,
}

/// Reads the journal in `dir`. This creates the directory if necessary, but writes nothing else.
///
/// # Errors
/// Fails on an I/O error or a newer format, if both checkpoints are damaged, or if the start of the journal is missing.
pub fn recover(disk: &SharedDisk, dir: &Path, config: JournalConfig) -> Result<Recovery, JournalError> {
    at(dir, disk.create_dir_all(dir))?;
    if let Some(above) = dir.parent() {
        at(above, disk.sync_dir(above))?;
    }
    emergency::release_if_needed(disk, dir, config.initial_file_bytes);
    let found = checkpoint::read(disk, dir)?;
    if !found.bad.is_empty() && found.newest.is_none() {
        return Err(JournalError::Checkpoints { path: dir.to_path_buf() });
    }
    let (generation, checkpoint) =
        found.newest.map_or((0, None), |(generation, checkpoint)| (generation, Some(checkpoint)));
    let (from, previous) = checkpoint.as_ref().map_or((Lsn(0), 0), |known| (known.replay_from, known.previous));
    // A checkpoint is written only after all positions in it are synced.
    let captured = checkpoint.iter().flat_map(|known| known.replicas.iter().map(|replica| replica.captured));
    let synced = captured.fold(from, Lsn::max);
    let mut recovery = Recovery {
        disk: disk.clone(),
        dir: dir.to_path_buf(),
        config,
        generation,
        checkpoint,
        bad_checkpoint: found.bad.into_iter().next(),
        parts: Vec::new(),
        last_part: 0,
        end: from,
        chain: previous,
        synced,
        damage: Vec::new(),
        log_starts: BTreeMap::new(),
        installs: BTreeMap::new(),
        synced_logs: BTreeMap::new(),
        truncates: Truncations::default(),
        deletes: BTreeSet::new(),
        torn: None,
        next_indexes: BTreeMap::new(),
        tail: TailContents::default(),
        unreadable: false,
        next_sequence: 1,
        unused: Vec::new(),
    };
    recovery.find_parts(ReplayStart { from, previous })?;
    recovery.walk(from, previous)?;
    Ok(recovery)
}

impl Recovery {
    fn find_parts(&mut self, replay: ReplayStart) -> Result<(), JournalError> {
        let mut any_record = false;
        let (mut bad, mut unknown) = (Vec::new(), Vec::new());
        for entry in at(&self.dir, self.disk.read_dir(&self.dir))? {
            if is_temporary(&entry.name) {
                self.unused.push(self.dir.join(&entry.name));
            }
            let Some(sequence) = sequence_of(&entry.name) else { continue };
            self.next_sequence = self.next_sequence.max(sequence + 1);
            let file = JournalFile::open(&*self.disk, &self.dir, sequence)?;
            match file.header()? {
                FoundHeader::Whole(header) => {
                    any_record = true;
                    self.parts.push(Part { file, header, salvaged: false });
                }
                FoundHeader::Unused => self.unused.push(file.path),
                FoundHeader::Bad(salts) => bad.push((file, salts)),
            }
        }
        // All files share one salt.
        let known: Vec<u64> =
            self.parts.iter().map(|part| part.header.salt).chain(salt::read(&self.disk, &self.dir)).collect();
        for (file, likely) in bad {
            let salts = [&likely[..], &known].concat();
            match salvage::header(&file, &salts, replay)? {
                Some(header) => self.parts.push(Part { file, header, salvaged: true }),
                None => unknown.push((file, salts)),
            }
        }
        for (file, salts) in unknown {
            match salvage::header_before(&file, &salts, replay)? {
                Some(header) if !self.covers(replay.from) => self.parts.push(Part { file, header, salvaged: true }),
                _ => {
                    // Either the header was torn, or replay does not need this file.
                    self.torn = Some(TornTail { only: None });
                    self.unreadable |= file.unreadable.any();
                    self.unused.push(file.path);
                }
            }
        }
        if !self.covers(replay.from) && (any_record || replay.from > Lsn(0)) {
            return Err(JournalError::Missing { path: self.dir.clone(), from: replay.from.0 });
        }
        self.parts.sort_by_key(|part| (part.header.start, part.file.sequence));
        Ok(())
    }

    fn covers(&self, from: Lsn) -> bool {
        self.parts.iter().any(|part| part.header.start <= from)
    }

    fn walk(&mut self, from: Lsn, previous: u32) -> Result<(), JournalError> {
        let mut scanner = Scanner::new(&self.parts, (from, previous), self.checkpointed_by());
        let (first_part, mut boot_epoch) = (scanner.part(), self.checkpointed_by());
        while let Some((good, damage)) = scanner.next()? {
            self.damage.extend(damage);
            if let Some((replica, start)) = good.header.log_start() {
                self.log_starts.entry(replica).and_modify(|known| *known = start.max(*known)).or_insert(start);
            }
            self.installs.extend(good.header.install().map(|replica| (replica, good.end)));
            if let Some((replica, next_index, next_offset)) = good.header.truncate() {
                self.truncates.0.entry(replica).or_default().push((good.end, next_index, next_offset));
            }
            self.deletes.extend(good.header.delete());
            self.next_indexes.extend(good.header.next_index(scanner.payload()));
            boot_epoch = boot_epoch.max(good.header.boot_epoch);
            self.synced_logs.extend(good.header.synced_log(scanner.payload()));
        }
        self.damage.extend(scanner.damage_at_end());
        let lacks_file = self.torn.is_some();
        self.torn = self.torn.or(scanner.torn());
        (self.end, self.chain) = scanner.position();
        if self.torn.is_some() {
            self.tail = TailContents::read(&self.disk, &self.parts[scanner.part()..], scanner.position())?;
            self.tail.has_unknown |= lacks_file;
            self.tail.mark =
                Mark::read(&self.disk, &self.dir).filter(|mark| mark.boot_epoch == boot_epoch && mark.end <= self.end);
        }
        // A checkpoint proves that a record was synced, as a later record does.
        if self.end < self.synced {
            let only = self.torn.and_then(|torn| torn.only);
            self.damage.push(Damage { from: self.end, to: self.synced, entry: None, only });
        }
        self.synced = self.synced.max(scanner.synced());
        self.last_part = scanner.part();
        // The writer never continues in a truncated file, so the loss is reported until a checkpoint has passed it.
        for part in self.parts.iter().skip(first_part).filter(|part| part.cut_off()) {
            let bytes_behind_header = |len: u64| len.saturating_sub(FILE_HEADER_LEN);
            let from = Lsn(part.header.start.0.saturating_add(bytes_behind_header(part.file.len)));
            let to = Lsn(part.header.start.0.saturating_add(bytes_behind_header(part.header.len)));
            tracing::error!(path = %part.file.path.display(), len = part.file.len, was = part.header.len, "a journal file is truncated");
            self.damage.push(Damage::of(from, to, None));
        }
        self.damage.sort_by_key(|damage| damage.from);
        Ok(())
    }

    /// The latest checkpoint, if there is one.
    pub fn checkpoint(&self) -> Option<&Checkpoint> {
        self.checkpoint.as_ref()
    }

    /// A corrupt checkpoint file, which may have been the newest.
    pub fn bad_checkpoint(&self) -> Option<&Path> {
        self.bad_checkpoint.as_deref()
    }

    /// The ranges that were synced but are now corrupt, in order.
    pub fn damage(&self) -> &[Damage] {
        &self.damage
    }

    /// Whether parts of the files are unreadable. They may hide the last synced records, even if no damage is reported.
    pub fn is_unreadable(&self) -> bool {
        self.unreadable || self.parts.iter().any(|part| part.file.unreadable.any())
    }

    /// The final log start offsets in the replayed records. Segments below them may already be deleted.
    pub fn log_starts(&self) -> &BTreeMap<ReplicaId, i64> {
        &self.log_starts
    }

    /// The position after each replica's last snapshot installation. Its previous log may already be deleted.
    pub fn installs(&self) -> &BTreeMap<ReplicaId, Lsn> {
        &self.installs
    }

    /// Returns how far a checkpointed log is synced. Large batches may have extended that, and the journal has no copy of
    /// them.
    pub fn synced_end(&self, known: &ReplicaCheckpoint) -> LogEnd {
        let id = known.replica;
        let is_intact = |synced: &&SyncedLog| {
            let is_replaced = self.installs().get(&id).is_some_and(|install| *install > known.captured);
            let lowest = self.truncates().lowest_since(id, synced.captured);
            let has_expired = self.log_starts().get(&id).is_some_and(|start| *start >= synced.end.next_offset);
            let is_truncated = lowest.is_some_and(|(next_index, _)| next_index < synced.end.next_index);
            !is_replaced && !is_truncated && !has_expired && !self.deletes().contains(&id)
        };
        let later = self.synced_logs.get(&id).filter(|synced| synced.is_later_than(known));
        later.filter(is_intact).map_or(known.end, |synced| synced.end)
    }

    /// The last `Synced` record of each replica.
    pub(crate) fn synced_logs(&self) -> &BTreeMap<ReplicaId, SyncedLog> {
        &self.synced_logs
    }

    /// The truncations in the replayed records.
    pub fn truncates(&self) -> &Truncations {
        &self.truncates
    }

    /// The replicas that replay deletes. Their directories may be gone or belong to other replicas.
    pub fn deletes(&self) -> &BTreeSet<ReplicaId> {
        &self.deletes
    }

    /// The torn tail after the good records, if any. `kill -9` can also leave a partial write.
    pub fn torn(&self) -> Option<TornTail> {
        self.torn
    }

    /// What the torn tail may have held.
    pub(crate) fn tail(&self) -> &TailContents {
        &self.tail
    }

    /// The Raft index after each replica's last replayed frame.
    pub(crate) fn next_indexes(&self) -> &BTreeMap<ReplicaId, u64> {
        &self.next_indexes
    }

    fn checkpointed_by(&self) -> u32 {
        self.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.boot_epoch.max(0) as u32)
    }

    /// Where the good records end.
    pub fn end(&self) -> Lsn {
        self.end
    }

    /// Passes each good record after the checkpoint to `take`, in order and with its end position. A record of an
    /// unknown kind ends the replay.
    ///
    /// # Errors
    /// Fails on an I/O error or if `take` fails.
    pub fn replay<E: From<JournalError>>(
        &self,
        mut take: impl FnMut(Lsn, OwnedRecord) -> Result<(), E>,
    ) -> Result<(), E> {
        let (from, previous) =
            self.checkpoint.as_ref().map_or((Lsn(0), 0), |known| (known.replay_from, known.previous));
        let mut scanner = Scanner::new(&self.parts, (from, previous), self.checkpointed_by());
        while let Some((good, _)) = scanner.next()? {
            match OwnedRecord::read(&good.header, scanner.payload()) {
                Some(record) => take(good.end, record)?,
                None => {
                    let found = u32::from(good.header.kind);
                    return Err(
                        JournalError::NewerVersion { path: self.dir.clone(), found, known: KIND_MAX.into() }.into()
                    );
                }
            }
        }
        Ok(())
    }

    /// Makes the replayed records durable, discards everything after them, and opens the journal for writing. The
    /// random `nonce` becomes the salt of a new journal.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn start(self, boot_epoch: i32, nonce: u64) -> Result<Journal, JournalError> {
        let Self { disk, dir, config, mut parts, mut unused, .. } = self;
        let behind = parts.split_off((self.last_part + 1).min(parts.len()));
        unused.extend(behind.into_iter().map(|part| part.file.path));
        for path in &unused {
            at(path, disk.remove_file(path))?;
        }
        former::remove_orphans(&disk, &dir);
        parts.iter().try_for_each(|part| part.file.overwrite())?;
        for part in parts.iter().filter(|part| part.salvaged) {
            let header = part.header.encode();
            at(&part.file.path, part.file.file.write_all_at(&[IoSlice::new(&header)], 0))?;
        }
        rewrite::write_again(&parts, self.synced, self.end)?;
        for part in &parts {
            at(&part.file.path, part.file.file.sync_data())?;
        }
        at(&dir, disk.sync_dir(&dir))?;
        let position = parts.last().map_or(0, |part| match part.cut_off() {
            true => part.header.len,
            false => FILE_HEADER_LEN + (self.end.0 - part.header.start.0),
        });
        let salt = parts.last().map_or(nonce, |part| part.header.salt);
        salt::keep(&disk, &dir, salt);
        let start = Start {
            disk,
            dir,
            config,
            generation: self.generation,
            replay_from: self.checkpoint.as_ref().map_or(Lsn(0), |known| known.replay_from),
            replay_chain: self.checkpoint.as_ref().map_or(0, |known| known.previous),
            parts: parts.into_iter().map(|part| (part.file, part.header.start)).collect(),
            position,
            end: self.end,
            chain: self.chain,
            next_sequence: self.next_sequence,
            boot_epoch: boot_epoch as u32,
            salt,
        };
        Journal::start(start)
    }
}

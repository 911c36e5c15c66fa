//! The checkpoint file, which holds everything that recovery needs besides the tail of the journal. Two files
//! alternate, so that one is always intact.
//!
//! It repeats the latest votes, log start offsets, boot epoch, replicas and log ends, because the journal files that
//! held them are reused. `raft::storage` supplies the contents.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use tidemark_record::FieldReader;

use super::{
    error::JournalError,
    file::{FORMAT_VERSION, at, check_version, unless_full},
    record::{Lsn, ReplicaId},
};
use crate::os::{
    checksum,
    disk::{OpenMode, SharedDisk, is_unreadable},
};

const MAGIC: [u8; 8] = *b"TIDECKPT";
const NAMES: [&str; 2] = ["checkpoint-a", "checkpoint-b"];
const HEAD_LEN: usize = 28;

/// The position at which a log ends. The journal stores it without interpreting it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogEnd {
    /// Base offset of the active segment.
    pub segment_base_offset: i64,
    /// The size of the active segment.
    pub position: u64,
    /// The next record's offset.
    pub next_offset: i64,
    /// The next frame's Raft index.
    pub next_index: u64,
    /// Leader epoch of the last frame.
    pub last_leader_epoch: i32,
    /// CRC-32C of the active segment's bytes.
    pub running_crc: u32,
}

/// The checkpointed state of a Raft member.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MemberCheckpoint {
    /// The Raft node id.
    pub node: u64,
    /// The Raft index, leader epoch and next offset of the last frame known to be committed.
    pub committed: Option<(u64, i32, i64)>,
    /// Votes or acknowledged entries may be lost, so the member must never vote or acknowledge under this id again.
    pub given_up: bool,
    /// The log may have lost its tail. The member must not vote or acknowledge until other members have confirmed the
    /// log.
    pub unconfirmed: bool,
    /// The Raft index, leader epoch and payload of each membership that may still be in effect.
    pub memberships: Vec<(u64, i32, Vec<u8>)>,
}

/// One replica's part of a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaCheckpoint {
    /// The id.
    pub replica: ReplicaId,
    /// The topic.
    pub topic_id: [u8; 16],
    /// The partition.
    pub partition: i32,
    /// The name of the replica's directory.
    pub dir: String,
    /// The replica's journal records below this position are in the synced segments.
    pub captured: Lsn,
    /// Whether the replica's entries bypass the journal.
    pub unjournaled: bool,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The latest vote as (term, node, committed).
    pub vote: Option<(u64, u64, bool)>,
    /// Where its synced segments end.
    pub end: LogEnd,
    /// The offset ranges that cannot be served, with exclusive ends.
    pub quarantined: Vec<(i64, i64)>,
    /// The Raft state, unless the replica is solo.
    pub member: Option<MemberCheckpoint>,
}

/// A checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checkpoint {
    /// Replay starts here.
    pub replay_from: Lsn,
    /// Checksum of the record before `replay_from`; filled in by the journal.
    pub previous: u32,
    /// The newest boot epoch.
    pub boot_epoch: i32,
    /// The id that the next replica gets.
    pub next_replica_id: u64,
    /// Every replica that exists.
    pub replicas: Vec<ReplicaCheckpoint>,
}

/// The result of reading both checkpoint files.
pub(super) struct CheckpointFiles {
    pub newest: Option<(u64, Checkpoint)>,
    /// The corrupt or unreadable files. A torn write cannot cause this, because files are renamed only when complete.
    pub bad: Vec<PathBuf>,
}

/// Reads both files and selects the newest intact one.
pub(super) fn read(disk: &SharedDisk, dir: &Path) -> Result<CheckpointFiles, JournalError> {
    let mut found = CheckpointFiles { newest: None, bad: Vec::new() };
    for name in NAMES {
        let path = dir.join(name);
        if !disk.exists(&path) {
            continue;
        }
        let read = || -> io::Result<Vec<u8>> {
            let file = disk.open(&path, OpenMode::Read)?;
            let mut bytes = vec![0; usize::try_from(file.size()?).unwrap_or(0)];
            file.read_exact_at(&mut bytes, 0)?;
            Ok(bytes)
        };
        let bytes = match read().or_else(|_| read()) {
            Err(cause) if is_unreadable(&cause) => {
                tracing::error!(path = %path.display(), %cause, "cannot read a checkpoint file; treating it as damaged");
                found.bad.push(path);
                continue;
            }
            read => at(&path, read)?,
        };
        let newest = found.newest.as_ref().map(|(newest, _)| *newest);
        match decode(&bytes, &path)? {
            Some((generation, checkpoint)) if newest.is_none_or(|newest| generation > newest) => {
                found.newest = Some((generation, checkpoint));
            }
            Some(_) => {}
            None => found.bad.push(path),
        }
    }
    Ok(found)
}

/// Atomically and durably replaces the older checkpoint file. On a full disk, nothing changes.
pub(super) fn write(
    disk: &SharedDisk,
    dir: &Path,
    generation: u64,
    checkpoint: &Checkpoint,
) -> Result<(), JournalError> {
    let path = dir.join(NAMES[(generation % 2) as usize]);
    let temporary = dir.join("checkpoint.tmp");
    let file = unless_full(&temporary, disk.open(&temporary, OpenMode::Create))?;
    let written = file.write_all_at(&[IoSlice::new(&encode(generation, checkpoint))], 0);
    // Some file systems report a full disk only at the sync. That is harmless here, since nothing depends on the file
    // yet.
    unless_full(&temporary, written.and_then(|()| file.sync_data())).inspect_err(|_| {
        // If this fails, the next checkpoint overwrites the file.
        let _ = disk.remove_file(&temporary);
    })?;
    at(&path, disk.rename(&temporary, &path))?;
    at(dir, disk.sync_dir(dir))
}

fn encode(generation: u64, checkpoint: &Checkpoint) -> Vec<u8> {
    let mut body = Vec::new();
    body.extend_from_slice(&generation.to_le_bytes());
    body.extend_from_slice(&checkpoint.replay_from.0.to_le_bytes());
    body.extend_from_slice(&checkpoint.previous.to_le_bytes());
    body.extend_from_slice(&checkpoint.boot_epoch.to_le_bytes());
    body.extend_from_slice(&checkpoint.next_replica_id.to_le_bytes());
    body.extend_from_slice(&(checkpoint.replicas.len() as u32).to_le_bytes());
    for replica in &checkpoint.replicas {
        encode_replica(&mut body, replica);
    }
    let mut out = MAGIC.to_vec();
    out.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
    out.extend_from_slice(&(body.len() as u64).to_le_bytes());
    out.extend_from_slice(&checksum::crc32c(&body).to_le_bytes());
    out.extend_from_slice(&checksum::crc32c(&out).to_le_bytes());
    out.extend_from_slice(&body);
    out
}

fn encode_replica(body: &mut Vec<u8>, replica: &ReplicaCheckpoint) {
    let (term, node, committed) = replica.vote.unwrap_or_default();
    let flags = u8::from(replica.unjournaled) | u8::from(replica.vote.is_some()) << 1 | u8::from(committed) << 2;
    let flags = flags | u8::from(replica.member.is_some()) << 3;
    body.extend_from_slice(&replica.replica.0.to_le_bytes());
    body.extend_from_slice(&replica.topic_id);
    body.extend_from_slice(&replica.partition.to_le_bytes());
    body.push(flags);
    body.extend_from_slice(&replica.captured.0.to_le_bytes());
    body.extend_from_slice(&replica.log_start_offset.to_le_bytes());
    body.extend_from_slice(&term.to_le_bytes());
    body.extend_from_slice(&node.to_le_bytes());
    replica.end.encode(body);
    body.extend_from_slice(&(replica.quarantined.len() as u32).to_le_bytes());
    for (from, to) in &replica.quarantined {
        body.extend_from_slice(&from.to_le_bytes());
        body.extend_from_slice(&to.to_le_bytes());
    }
    body.extend_from_slice(&(replica.dir.len() as u16).to_le_bytes());
    body.extend_from_slice(replica.dir.as_bytes());
    if let Some(member) = &replica.member {
        encode_member(body, member);
    }
}

fn encode_member(body: &mut Vec<u8>, member: &MemberCheckpoint) {
    body.extend_from_slice(&member.node.to_le_bytes());
    body.push(u8::from(member.given_up) | u8::from(member.unconfirmed) << 1);
    let (index, epoch, offset) = member.committed.unwrap_or((u64::MAX, 0, 0));
    body.extend_from_slice(&index.to_le_bytes());
    body.extend_from_slice(&epoch.to_le_bytes());
    body.extend_from_slice(&offset.to_le_bytes());
    body.extend_from_slice(&(member.memberships.len() as u32).to_le_bytes());
    for (index, epoch, words) in &member.memberships {
        body.extend_from_slice(&index.to_le_bytes());
        body.extend_from_slice(&epoch.to_le_bytes());
        body.extend_from_slice(&(words.len() as u32).to_le_bytes());
        body.extend_from_slice(words);
    }
}

/// `Ok(None)` for a damaged file.
fn decode(bytes: &[u8], path: &Path) -> Result<Option<(u64, Checkpoint)>, JournalError> {
    let Some((head, body)) = bytes.split_first_chunk::<HEAD_LEN>() else { return Ok(None) };
    let word = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
    if head[0..8] != MAGIC || word(24) != checksum::crc32c(&head[..24]) {
        return Ok(None);
    }
    check_version(word(8), path)?;
    let whole = u64::from(word(12)) | u64::from(word(16)) << 32 == body.len() as u64;
    if !whole || word(20) != checksum::crc32c(body) {
        return Ok(None);
    }
    Ok(decode_body(&mut FieldReader::new(body)))
}

impl LogEnd {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.segment_base_offset.to_le_bytes());
        out.extend_from_slice(&self.position.to_le_bytes());
        out.extend_from_slice(&self.next_offset.to_le_bytes());
        out.extend_from_slice(&self.next_index.to_le_bytes());
        out.extend_from_slice(&self.last_leader_epoch.to_le_bytes());
        out.extend_from_slice(&self.running_crc.to_le_bytes());
    }

    pub(super) fn decode(fields: &mut FieldReader<'_>) -> Option<Self> {
        Some(Self {
            segment_base_offset: fields.le()?,
            position: fields.le()?,
            next_offset: fields.le()?,
            next_index: fields.le()?,
            last_leader_epoch: fields.le()?,
            running_crc: fields.le()?,
        })
    }
}

fn decode_body(body: &mut FieldReader<'_>) -> Option<(u64, Checkpoint)> {
    let generation = body.le()?;
    let mut checkpoint = Checkpoint {
        replay_from: Lsn(body.le()?),
        previous: body.le()?,
        boot_epoch: body.le()?,
        next_replica_id: body.le()?,
        replicas: Vec::new(),
    };
    for _ in 0..body.le::<u32>()? {
        checkpoint.replicas.push(decode_replica(body)?);
    }
    body.is_empty().then_some((generation, checkpoint))
}

fn decode_replica(body: &mut FieldReader<'_>) -> Option<ReplicaCheckpoint> {
    let replica = ReplicaId(body.le()?);
    let topic_id = body.take()?;
    let partition = body.le()?;
    let [flags] = body.take()?;
    let captured = Lsn(body.le()?);
    let log_start_offset = body.le()?;
    let vote = (body.le()?, body.le()?, flags & 4 != 0);
    let end = LogEnd::decode(body)?;
    let mut quarantined = Vec::new();
    for _ in 0..body.le::<u32>()? {
        quarantined.push((body.le()?, body.le()?));
    }
    let len: u16 = body.le()?;
    let dir = body.utf8(len.into())?.to_owned();
    let member = if flags & 8 != 0 { Some(decode_member(body)?) } else { None };
    let vote = (flags & 2 != 0).then_some(vote);
    let unjournaled = flags & 1 != 0;
    Some(ReplicaCheckpoint {
        replica,
        topic_id,
        partition,
        dir,
        captured,
        unjournaled,
        log_start_offset,
        vote,
        end,
        quarantined,
        member,
    })
}

fn decode_member(body: &mut FieldReader<'_>) -> Option<MemberCheckpoint> {
    let node = body.le()?;
    let [flags] = body.take()?;
    let committed = (body.le()?, body.le()?, body.le()?);
    let mut memberships = Vec::new();
    for _ in 0..body.le::<u32>()? {
        let (index, epoch, len) = (body.le()?, body.le()?, body.le::<u32>()?);
        memberships.push((index, epoch, body.bytes(len as usize)?.to_vec()));
    }
    let committed = (committed.0 != u64::MAX).then_some(committed);
    let (given_up, unconfirmed) = (flags & 1 != 0, flags & 2 != 0);
    Some(MemberCheckpoint { node, given_up, unconfirmed, committed, memberships })
}

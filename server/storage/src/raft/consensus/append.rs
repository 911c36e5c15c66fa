//! Appends openraft's entries to the log and then to the journal: commands on a leader, stored frames on a follower.
//!
//! `write` handles votes, truncations and purges.

use std::{
    io,
    iter::{self, Peekable},
    sync::Arc,
};

use openraft::entry::RaftEntry;
use tidemark_record::BatchHeader;
use tokio::sync::oneshot;

use super::{
    config::LogId,
    entry::{BatchCommand, Effect, Entry, Frame, Payload, RaftCommand},
    member::{RaftMember, epoch_of},
    membership,
};
use crate::{
    journal::Completion,
    log::{AppendError, AppendedFrame, InternalKind, Log, SequenceError},
    raft::{
        condition::AppendCondition,
        error::ReplicaError,
        replica::{BatchPosition, Durability, LockedState, OnDurable, Replica},
    },
};

/// Returns the result of the leader's append to the proposer.
type AppendResponder = oneshot::Sender<Result<BatchPosition, ReplicaError>>;

/// An entry that has been appended to the log.
struct AppendedEntry {
    id: LogId,
    frame: Frame,
    appended: AppendedFrame,
    responder: Option<AppendResponder>,
}

/// What one call has appended.
struct Appended {
    bytes: u64,
    records: i64,
    members: bool,
}

impl Replica {
    /// Appends entries in order, and calls `on_durable` when they and all earlier entries are durable. Frames that
    /// arrived in one request are written together.
    pub(super) fn append_entries(
        self: &Arc<Self>,
        entries: impl IntoIterator<Item = Entry>,
        on_durable: OnDurable,
    ) -> io::Result<()> {
        let (mut held, mut on_durable) = (self.write(), Some(on_durable));
        let stored = self.store_all(&mut held, entries.into_iter().collect(), &mut on_durable);
        self.unlock_appended(held);
        let Appended { bytes, records, members } = stored?;
        self.shared.note_written(bytes);
        if members {
            self.stir_group();
        }
        if let Some(on_durable) = on_durable {
            // Membership must survive a power cut, like a vote. Recovery has to know whether other members relied on
            // this one.
            self.when_flushed(records, members, on_durable);
        }
        Ok(())
    }

    /// Takes `on_durable` unless the log uses write caching.
    fn store_all(
        &self,
        held: &mut LockedState,
        entries: Vec<Entry>,
        on_durable: &mut Option<OnDurable>,
    ) -> io::Result<Appended> {
        // Recovery learns the memberships from the journal.
        let members = entries.iter().any(changes_members);
        let (mut entries, mut all) = (entries.into_iter().peekable(), Appended { bytes: 0, records: 0, members });
        // Read this only once. Write caching can be enabled at any time, and the callback would be lost if the two
        // paths saw different values.
        let journaled = self.durability() == Durability::Journaled;
        while let Some(entry) = entries.next() {
            let taken = self.store_entries(held, entry, &mut entries)?;
            if journaled {
                let frames: Vec<_> = taken.iter().map(|taken| (&taken.appended, &taken.frame.bytes)).collect();
                let on_synced = on_durable.take_if(|_| entries.peek().is_none()).map(completion);
                self.make_durable(held, &frames, !members, on_synced).map_err(io::Error::other)?;
            }
            for taken in taken {
                all.bytes += taken.frame.size as u64;
                all.records += taken.appended.last_offset - taken.appended.base_offset + 1;
                self.note(held, taken)?;
            }
        }
        if let (Ok(log), Some(member)) = (held.state.log_mut(), &held.member) {
            log.settle(member.high_watermark());
        }
        Ok(all)
    }

    /// Appends one entry to the log. If it is a frame from the leader, the frames that follow it are appended too.
    fn store_entries(
        &self,
        held: &mut LockedState,
        entry: Entry,
        more: &mut Peekable<impl Iterator<Item = Entry>>,
    ) -> io::Result<Vec<AppendedEntry>> {
        let id = entry.log_id();
        if i32::try_from(id.leader_id.term).is_err() {
            return Err(io::Error::other("the Raft term exceeds the maximum leader epoch"));
        }
        if id.index != held.state.log().map_err(io::Error::other)?.next_index() {
            self.skip_to(held, &id)?;
        }
        match entry.payload {
            Payload::Frame(frame) => {
                let more = iter::from_fn(|| next_frame(more));
                self.store_frames(held, &id, iter::once((id, frame)).chain(more).collect())
            }
            Payload::RaftCommand(RaftCommand::Batch(order)) => self.store_batch(held, id, *order),
            Payload::RaftCommand(RaftCommand::LogStart(offset)) => {
                self.store_internal(held, id, InternalKind::Command, &Effect::log_start_payload(offset))
            }
            Payload::RaftCommand(RaftCommand::Manifest(change)) => {
                self.store_internal(held, id, InternalKind::Command, &change.encode())
            }
            Payload::Membership(members) => {
                self.store_internal(held, id, InternalKind::Membership, &membership::encode(&members))
            }
            Payload::Blank => self.store_internal(held, id, InternalKind::Blank, &[]),
        }
    }

    /// Appends frames that already have their final bytes.
    fn store_frames(
        &self,
        held: &mut LockedState,
        first: &LogId,
        frames: Vec<(LogId, Frame)>,
    ) -> io::Result<Vec<AppendedEntry>> {
        let appended = append_frames(held.state.log_mut().map_err(io::Error::other)?, &frames);
        let appended = appended.map_err(|error| self.not_taken(held, first, error))?;
        let taken = frames.into_iter().zip(appended);
        Ok(taken.map(|((id, frame), appended)| AppendedEntry { id, frame, appended, responder: None }).collect())
    }

    /// Builds an internal frame and appends it.
    fn store_internal(
        &self,
        held: &mut LockedState,
        id: LogId,
        kind: InternalKind,
        words: &[u8],
    ) -> io::Result<Vec<AppendedEntry>> {
        let log = held.state.log().map_err(io::Error::other)?;
        let bytes = log.internal_frame(kind, words, epoch_of(&id));
        let header = BatchHeader::parse(&bytes).map_err(io::Error::other)?;
        self.store_frames(held, &id, vec![(id, Frame::new(&header, bytes))])
    }

    /// Appends a client's batch, or a void frame if the batch is rejected.
    fn store_batch(&self, held: &mut LockedState, id: LogId, order: BatchCommand) -> io::Result<Vec<AppendedEntry>> {
        let LockedState { state, member, .. } = &mut *held;
        let log = state.log_mut().map_err(io::Error::other)?;
        if let Err(refused) = evaluate(log, member.as_deref_mut(), &order) {
            respond(order.appended, refused);
            return self.store_internal(held, id, InternalKind::Void, &[]);
        }
        let BatchCommand { batch, header, condition, now_ms, appended: responder, unappended } = order;
        let appended = condition.append(log, &batch, &header, epoch_of(&id), now_ms);
        drop(unappended);
        let appended = appended.map_err(|error| self.not_taken(held, &id, error))?;
        let header = BatchHeader { base_offset: appended.base_offset, ..header };
        Ok(vec![AppendedEntry { id, frame: Frame::new(&header, batch), appended, responder }])
    }

    /// Handles a failed append of the entries from `first` on.
    fn not_taken(&self, held: &mut LockedState, first: &LogId, error: AppendError) -> io::Error {
        match error {
            AppendError::Log(error) => {
                let refused = self.append_failed(&mut held.state, AppendError::Log(error));
                io::Error::other(self.undo_from(&mut held.state, first.index, refused))
            }
            error => self.diverged(held, first, &error.to_string()),
        }
    }

    /// Updates the member's state for an appended entry and notifies the proposer.
    fn note(&self, held: &mut LockedState, taken: AppendedEntry) -> io::Result<()> {
        let AppendedEntry { id, frame, appended, responder } = taken;
        if let Some(member) = &mut held.member {
            // A client's batch is replicated next, so keep it in memory.
            let kept = if responder.is_some() { self.shared.kept.keep(&appended.prefix, &frame.bytes) } else { None };
            member.note_appended(id, frame, kept);
        }
        let log_start_offset = held.state.log().map_err(io::Error::other)?.log_start_offset();
        let (base_offset, last_offset) = (appended.base_offset, appended.last_offset);
        respond(responder, Ok(BatchPosition { base_offset, last_offset, log_start_offset, duplicate_of: None }));
        Ok(())
    }

    /// Handles an entry whose index does not follow the end of the log. Only an empty log may start at any index.
    fn skip_to(&self, held: &mut LockedState, id: &LogId) -> io::Result<()> {
        let log = held.state.log().map_err(io::Error::other)?;
        let empty = log.first_index().map_err(io::Error::other)? == log.next_index();
        if !empty || id.index < log.next_index() {
            return Err(self.diverged(held, id, "it does not follow the log's end"));
        }
        self.reset(held, id.index, -1)
    }

    /// Reports that this log differs from the leader's within their common prefix. That must never be repaired
    /// silently.
    fn diverged(&self, held: &mut LockedState, id: &LogId, what: &str) -> io::Error {
        let (next_index, end) = held.state.log().map_or((0, -1), |log| (log.next_index(), log.log_end_offset()));
        let reason =
            format!("entry {id} conflicts with the log, which ends at index {next_index}, offset {end}: {what}");
        self.give_up(held, &reason);
        io::Error::other(reason)
    }
}

/// The next entry, if it is a frame that a leader stored.
fn next_frame(entries: &mut Peekable<impl Iterator<Item = Entry>>) -> Option<(LogId, Frame)> {
    let entry = entries.next_if(|entry| matches!(entry.payload, Payload::Frame(_)))?;
    let id = entry.log_id();
    match entry.payload {
        Payload::Frame(frame) => Some((id, frame)),
        _ => None,
    }
}

/// Appends frames, each with the index and epoch of its log id.
fn append_frames(log: &mut Log, frames: &[(LogId, Frame)]) -> Result<Vec<AppendedFrame>, AppendError> {
    let first = log.next_index();
    let mut stored = Vec::with_capacity(frames.len());
    for (next, (id, frame)) in (first..).zip(frames) {
        let header = BatchHeader::parse(&frame.bytes)?;
        if id.index != next || header.partition_leader_epoch != epoch_of(id) {
            return Err(AppendError::WrongIndex { index: id.index, next });
        }
        stored.push((header, &*frame.bytes));
    }
    log.append_stored(first, &stored)
}

/// Checks a batch's condition at its final position. `Err` means that the batch is not appended, and holds the response
/// for the proposer.
fn evaluate(
    log: &Log,
    member: Option<&mut RaftMember>,
    order: &BatchCommand,
) -> Result<(), Result<BatchPosition, ReplicaError>> {
    let checked = order.condition.check(log, &order.batch, &order.header);
    if matches!(order.condition, AppendCondition::EndsAt(_)) {
        return checked.map(drop).map_err(Err);
    }
    #[cfg(any(test, feature = "test-hooks"))]
    if crate::os::planted::Bug::DuplicateAppended.is_planted() {
        return Ok(());
    }
    checked.transpose().map_or(Ok(()), Err)?;
    let BatchHeader { producer_id, base_sequence: sequence, .. } = order.header;
    let may_miss = log.is_unknown_past_first(&order.header);
    match member.filter(|_| may_miss).is_some_and(|member| member.unknown_producers.rejects_once(&order.header)) {
        true => Err(Err(SequenceError::Unknown { producer_id, sequence }.into())),
        false => Ok(()),
    }
}

pub(super) fn changes_members(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Membership(_) | Payload::Frame(Frame { effect: Effect::Membership(_), .. }))
}

fn respond(responder: Option<AppendResponder>, what: Result<BatchPosition, ReplicaError>) {
    if let Some(responder) = responder {
        // The proposer may have stopped waiting.
        let _ = responder.send(what);
    }
}

fn completion(on_durable: OnDurable) -> Completion {
    Box::new(move |result| on_durable(result.map_err(io::Error::other)))
}

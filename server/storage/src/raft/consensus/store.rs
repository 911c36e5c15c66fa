//! openraft's log storage interface: appends, votes, truncations, purges and reads. `append` and `write` do the
//! writing.

use std::{
    fmt::Debug,
    io,
    ops::{RangeBounds, RangeInclusive},
    sync::Arc,
    time::Duration,
};

use futures_util::{Stream, stream};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, RaftLogStorage},
};

use super::{
    config::{LogId, RaftTypes, Vote},
    entry::{Entry, Frame, Payload},
    key_log_ids::last_of_each_leader,
    member::log_id,
};
use crate::{
    log::{FrameBytes, IndexedFrame, Log, LogError},
    os::cached::when_cached,
    raft::replica::Replica,
};

/// The size limit of one append request. A single larger frame is still sent. Pipelining keeps a fast link full at this
/// size, and on a slow link other requests are not delayed for long.
pub(super) const REQUEST_BYTES_MAX: usize = 256 << 10;

/// The pause before retrying replication from an unreadable or damaged log.
pub(super) const UNREADABLE_PAUSE: Duration = Duration::from_secs(5);

/// The log store of one member.
#[derive(Debug, Clone)]
pub struct LogStore(pub(super) Arc<Replica>);

impl LogStore {
    async fn read_frames(&self, start: u64, end: u64, what: FrameBytes) -> io::Result<Vec<Entry>> {
        self.entries(self.frames(start, end, what).await?)
    }

    async fn frames(&self, start: u64, end: u64, what: FrameBytes) -> io::Result<Result<Vec<IndexedFrame>, LogError>> {
        self.read(|log, purged| Ok(log.frames(start.max(purged.map_or(0, |purged| purged.index + 1)), end, what))).await
    }

    /// Reads from the log, given its last purged frame.
    async fn read<T>(&self, read: impl Fn(&Log, Option<LogId>) -> io::Result<T>) -> io::Result<T> {
        let attempt = || {
            let held = self.0.read();
            read(held.state.log().map_err(io::Error::other)?, held.member.as_ref().and_then(|member| member.purged))
        };
        when_cached(attempt).await
    }

    /// The requested entries that are still in the leader's cache.
    fn kept(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let held = self.0.read();
        held.state.log().map_err(io::Error::other)?;
        let kept = held.member.as_ref().map(|member| member.kept(start, end, REQUEST_BYTES_MAX));
        Ok(kept.unwrap_or_default().into_iter().map(known).collect())
    }

    fn entries(&self, read: Result<Vec<IndexedFrame>, LogError>) -> io::Result<Vec<Entry>> {
        let frames = read.map_err(|error| self.0.cannot_read(error))?;
        Ok(frames.into_iter().map(Entry::stored).collect())
    }

    fn vote(&self) -> Option<Vote> {
        self.0.read().member.as_ref().and_then(|member| member.vote)
    }
}

/// Converts a range of indexes into an inclusive start and an exclusive end.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    use std::ops::Bound::{Excluded, Included, Unbounded};
    let start = match range.start_bound() {
        Included(start) => *start,
        Excluded(before) => before.saturating_add(1),
        Unbounded => 0,
    };
    let end = match range.end_bound() {
        Included(last) => last.saturating_add(1),
        Excluded(end) => *end,
        Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<RaftTypes> for LogStore {
    /// Reads only the headers of batches, because openraft uses this to find log ids and memberships. Replication uses
    /// [`Self::limited_get_log_entries`].
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (start, end) = bounds(&range);
        self.read_frames(start, end, FrameBytes::Headers).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        let has_no_lease = self.0.read().member.as_ref().is_some_and(|member| member.has_no_lease);
        Ok(self.vote().map(|vote| Vote { committed: vote.committed && !has_no_lease, ..vote }))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let kept = self.kept(start, end)?;
        if !kept.is_empty() {
            return Ok(kept);
        }
        let read = self.frames(start, end, FrameBytes::Whole(REQUEST_BYTES_MAX)).await?;
        if let Some(reason) = self.0.reason_to_withhold(&read) {
            self.0.log_unreplicable(&reason);
            tokio::time::sleep(UNREADABLE_PAUSE).await;
            // On an empty result openraft sends a heartbeat and retries. An error would stop the Raft group.
            return Ok(Vec::new());
        }
        self.entries(read)
    }

    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogId>) -> io::Result<Vec<LogId>> {
        self.read(|log, _| {
            let epoch_at = |index| match log.header_at(index).map_err(io::Error::other)? {
                Some(header) => Ok(header.partition_leader_epoch),
                None => Err(io::Error::other(format!("there is no frame of index {index}"))),
            };
            let epochs = log.epochs().iter().map(|entry| (entry.epoch, entry.first_index));
            last_of_each_leader((*range.start(), *range.end()), epochs, epoch_at)
        })
        .await
    }

    /// Streams the entries to apply, which are known without reading the log.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let waiting = self.0.read().member.as_ref().and_then(|member| member.unapplied(start, end));
        let entries = match waiting {
            Some(waiting) => Ok(waiting.into_iter().map(known).collect()),
            None => self.read_frames(start, end, FrameBytes::Headers).await,
        };
        let entries: Vec<io::Result<Entry>> = match entries {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        stream::iter(entries)
    }
}

impl RaftLogStorage<RaftTypes> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<RaftTypes>> {
        self.read(|log, purged| {
            let empty = log.first_index().map_err(io::Error::other)? == log.next_index();
            let last = (!empty).then(|| log_id(log.last_leader_epoch(), log.next_index() - 1));
            Ok(LogState { last_purged_log_id: purged, last_log_id: last.max(purged) })
        })
        .await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        // A new instance has learnt again that its vote is committed.
        if vote.committed && self.vote() == Some(*vote) {
            if !self.0.role().leads() {
                self.0.take_role_of(vote);
            }
            return Ok(());
        }
        // The vote must not become durable before earlier entries that bypass the journal.
        let flushed = self.0.flush_unjournaled().await;
        let durable = flushed.and_then(|()| self.0.write_vote(vote)).inspect_err(|error| self.0.group_ends(error))?;
        durable.await.map_err(io::Error::other)?.map_err(io::Error::other)?;
        if let Some(group) = &*self.0.group.load() {
            group.note_vote(vote);
        }
        self.0.take_role_of(vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<RaftTypes>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        if entries.iter().any(super::append::changes_members) {
            self.0.bypass_ended().await.inspect_err(|error| self.0.group_ends(error))?;
        }
        let bytes = entries.iter().map(|entry| entry.payload.size()).sum();
        self.0.wait_until(|| self.0.is_ready_for(bytes)).await;
        let on_synced = Box::new(move |result| callback.io_completed(result));
        // A file system that hangs also blocks writes to the page cache.
        let appended = self.0.shared.journal.disk_watch().watch(|| self.0.append_entries(entries, on_synced));
        appended.inspect_err(|error| self.0.group_ends(error))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let truncated = self.0.truncate_frames(last.map_or(0, |last| last.index + 1)).await;
        truncated.inspect_err(|error| self.0.group_ends(error))
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.0.purge_frames(&upto).await.inspect_err(|error| self.0.group_ends(error))
    }
}

/// Converts an in-memory frame into an entry.
fn known((log_id, frame): (LogId, Frame)) -> Entry {
    Entry::new(log_id, Payload::Frame(frame))
}

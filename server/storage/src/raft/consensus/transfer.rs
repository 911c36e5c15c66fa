//! Transfers a snapshot between brokers.
//!
//! The leader announces the snapshot and sends it in rate-limited chunks. The receiver assembles it next to the old
//! log, verifies and syncs it in a job, and then passes it to openraft. That takes time proportional to the
//! size of the log, so the leader polls for the result. `snapshot` installs it, and `catch_up_limits` limits concurrent
//! transfers.

use std::{
    future::Future,
    io::{self, IoSlice},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use openraft::{
    errors::{NetworkError, ReplicationClosed, StreamingError},
    raft::SnapshotResponse,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    config::{LogId, RaftTypes, Vote},
    groups::RaftGroup,
    message::{BeginResponse, Chunk, MalformedMessage, SnapshotStart},
    peer::Peer,
    serve::ServeError,
    snapshot::{PinnedLog, ReceivedLog, Snapshot, SnapshotMeta, StagingDir, WithholdReason},
    store::UNREADABLE_PAUSE,
    transport::RaftTransportError,
};
use crate::{
    log::{Log, PinnedFile},
    os::{
        cached::{self, when_cached},
        disk::{OpenMode, SharedFile},
    },
    raft::{node_id::NodeId, replica::Replica},
    tasks::{self, TaskKind},
};

/// The size of one chunk.
const CHUNK_BYTES: u64 = 1 << 20;
/// The timeout for one chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The time allowed for the receiver to verify and sync the snapshot, plus one second per [`END_PACE`] bytes.
const END_WITHIN: Duration = Duration::from_secs(600);
const END_PACE: u64 = 16 << 20;
/// A poll for the result is answered within this time, so that the call does not appear to hang.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of files in a snapshot.
pub(super) const FILES_MAX: usize = 65_535;

type Snapshots = openraft::type_config::alias::SnapshotOf<RaftTypes, Snapshot>;
type SendResult<T> = Result<T, StreamingError<RaftTypes>>;

impl Peer {
    /// Sends a snapshot and waits until it is installed or `cancel` resolves.
    pub(super) async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshots,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
    ) -> SendResult<SnapshotResponse<RaftTypes>> {
        let mut cancel = pin!(cancel);
        let sending = pin!(async {
            match snapshot.snapshot {
                Snapshot::Pinned(pinned) => {
                    let _turn = self.copies.turn(self.target, self.throttled_rate().is_some()).await;
                    self.send_pinned(vote, snapshot.meta, pinned).await
                }
                Snapshot::Withheld(why) => Err(withheld(&why).await),
                Snapshot::Received(_) => {
                    Err(NetworkError::from_string("a received snapshot cannot be forwarded").into())
                }
            }
        });
        tokio::select! {
            closed = &mut cancel => Err(closed.into()),
            sent = sending => sent,
        }
    }

    async fn send_pinned(
        &self,
        vote: Vote,
        meta: SnapshotMeta,
        pinned: PinnedLog,
    ) -> SendResult<SnapshotResponse<RaftTypes>> {
        let PinnedLog { files, log_start_offset, of } = pinned;
        let named = files.iter().map(|file| (file.name.clone(), file.len)).collect();
        let last = meta.last_log_id;
        let begin = SnapshotStart { vote, meta, log_start_offset, files: named };
        if let BeginResponse::HigherVote(vote) = self.begin_snapshot(&begin, CHUNK_TIMEOUT).await? {
            return Ok(SnapshotResponse::new(vote));
        }
        let mut sent = 0;
        for (number, PinnedFile { file, len, .. }) in files.iter().enumerate() {
            let mut offset = 0;
            while offset < *len {
                // Under a throttle, a chunk takes about a second.
                let chunk_bytes =
                    self.throttled_rate().map_or(CHUNK_BYTES, |rate| (rate as u64).clamp(4096, CHUNK_BYTES));
                self.pass_throttle(chunk_bytes.min(len - offset)).await;
                let mut bytes = vec![0; chunk_bytes.min(len - offset) as usize];
                when_cached(|| cached::read_exact(file, &mut bytes, offset))
                    .await
                    .map_err(|error| NetworkError::new(&error))?;
                let read = bytes.len() as u64;
                let piece = Chunk { last, file: number as u16, offset, bytes: Bytes::from(bytes) };
                self.send_piece(piece, CHUNK_TIMEOUT).await?;
                (offset, sent) = (offset + read, sent + read);
                self.copies.pace(self.target, read).await;
            }
        }
        let deadline = Instant::now() + END_WITHIN + Duration::from_secs(sent / END_PACE);
        while Instant::now() < deadline {
            match self.end_snapshot(vote, last, CHUNK_TIMEOUT).await {
                Ok(Some(vote)) => return Ok(SnapshotResponse::new(vote)),
                Ok(None) => {}
                Err(error) => {
                    if matches!(error, StreamingError::Network(_)) {
                        // The receiver may have found corruption, which must not be sent again.
                        let _ = of.scan_for_corruption().await;
                    }
                    return Err(error);
                }
            }
        }
        Err(streaming(&RaftTransportError::Timeout))
    }
}

/// Waits until a retry is worthwhile, and returns the error for a snapshot that cannot be sent.
async fn withheld(why: &WithholdReason) -> StreamingError<RaftTypes> {
    let reason = match why {
        WithholdReason::Lacking(reason) => {
            tracing::warn!(reason, "cannot send a snapshot to another broker at the moment");
            reason
        }
        WithholdReason::Damaged(of, reason) => {
            of.cannot_fill(reason);
            reason
        }
    };
    tokio::time::sleep(UNREADABLE_PAUSE).await;
    streaming(&RaftTransportError::Unreachable(reason.clone()))
}

/// A snapshot that comes from another broker.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a replica has at most one, and only while a snapshot arrives")]
pub enum IncomingSnapshot {
    /// Chunks are still arriving.
    Chunks(Download),
    /// The snapshot is complete and is being installed.
    Whole(Installation),
}

/// An installation in progress. It continues whether or not the sender polls.
#[derive(Debug)]
pub struct Installation {
    /// The sending broker.
    from: i32,
    last: Option<LogId>,
    /// The member's vote at the end of the installation.
    done: watch::Receiver<Option<Result<Vote, ServeError>>>,
}

/// A snapshot that is being received.
#[derive(Debug)]
pub struct Download {
    /// The sending broker.
    from: i32,
    meta: SnapshotMeta,
    log_start_offset: i64,
    staging: StagingDir,
    files: Vec<DownloadFile>,
    finished: bool,
}

#[derive(Debug)]
struct DownloadFile {
    file: SharedFile,
    len: u64,
    received: u64,
}

impl Drop for Download {
    fn drop(&mut self) {
        if !self.finished {
            // The next startup removes anything that is left.
            let _ = self.staging.disk.remove_dir_all(&self.staging.dir);
        }
    }
}

impl Download {
    fn begin(replica: &Replica, from: NodeId, begin: SnapshotStart) -> Result<Self, ServeError> {
        if begin.meta.last_log_id.is_none() {
            return Err(MalformedMessage("the snapshot has no last log id").into());
        }
        if begin.files.iter().any(|(name, _)| !Log::is_pinned_name(name)) {
            return Err(MalformedMessage("the snapshot has an invalid file name").into());
        }
        let staging = replica.new_staging_dir().map_err(failed)?;
        staging.disk.create_dir_like(&staging.dir, &staging.replaces).map_err(failed)?;
        let open = |(name, len): &(String, u64)| {
            let file = staging.disk.open(&staging.dir.join(name), OpenMode::Create)?;
            Ok(DownloadFile { file, len: *len, received: 0 })
        };
        let files: io::Result<Vec<DownloadFile>> = begin.files.iter().map(open).collect();
        let files = files.map_err(failed)?;
        let SnapshotStart { meta, log_start_offset, .. } = begin;
        Ok(Self { from: from.broker(), meta, log_start_offset, staging, files, finished: false })
    }

    fn take(&mut self, replica: &Replica, piece: &Chunk) -> Result<(), ServeError> {
        let file = self
            .files
            .get_mut(usize::from(piece.file))
            .ok_or(MalformedMessage("a snapshot chunk refers to an unknown file"))?;
        let len = piece.bytes.len() as u64;
        if piece.last != self.meta.last_log_id || piece.offset != file.received || len > file.len - file.received {
            return Err(ServeError::Stopped("a snapshot chunk is out of order".to_owned()));
        }
        replica.check_free_space(piece.bytes.len()).map_err(failed)?;
        file.file.write_all_at(&[IoSlice::new(&piece.bytes)], piece.offset).map_err(failed)?;
        file.file.start_writeback(piece.offset, len);
        file.received += len;
        Ok(())
    }

    /// Verifies and syncs the received files, which is slow.
    fn finish(mut self) -> io::Result<(SnapshotMeta, ReceivedLog)> {
        if self.files.iter().any(|file| file.received != file.len) {
            return Err(io::Error::other("the snapshot is incomplete"));
        }
        self.files.iter().try_for_each(|file| file.file.sync_data())?;
        let received = self.staging.finish(&self.meta, self.log_start_offset)?;
        self.finished = true;
        Ok((self.meta.clone(), received))
    }
}

impl RaftGroup {
    /// Handles a leader's announcement of a snapshot. It replaces any transfer in progress.
    pub(super) fn begin_receiving(
        &self,
        replica: &Replica,
        from: NodeId,
        begin: SnapshotStart,
    ) -> Result<BeginResponse, ServeError> {
        let known = replica.read().member.as_ref().and_then(|member| member.vote);
        if let Some(known) = known.filter(|known| *known > begin.vote) {
            return Ok(BeginResponse::HigherVote(known));
        }
        if !replica.may_be_replaced(begin.log_start_offset) {
            return Err(ServeError::Unconfirmed);
        }
        let mut incoming = self.incoming.lock();
        // Delete the files of the previous transfer first.
        drop(incoming.take());
        *incoming = Some(IncomingSnapshot::Chunks(Download::begin(replica, from, begin)?));
        Ok(BeginResponse::GoOn)
    }

    pub(super) fn receive(&self, replica: &Replica, from: NodeId, piece: &Chunk) -> Result<(), ServeError> {
        let mut incoming = self.incoming.lock();
        let taken = match incoming.as_mut() {
            Some(IncomingSnapshot::Chunks(receiving)) if receiving.from == from.broker() => {
                receiving.take(replica, piece)
            }
            _ => return Err(unannounced()),
        };
        if taken.is_err() {
            *incoming = None;
        }
        taken
    }

    /// Starts or polls the installation after the last chunk. Returns the member's vote once it is done, and `None`
    /// before.
    pub(super) fn end_receiving(
        self: &Arc<Self>,
        replica: &Replica,
        vote: Vote,
        last: Option<LogId>,
    ) -> Result<impl Future<Output = Result<Option<Vote>, ServeError>> + Send + 'static, ServeError> {
        let applied = replica.read().member.as_ref().and_then(|member| member.applied);
        if last > applied && last.map(|last| last.index) <= applied.map(|applied| applied.index) {
            return Err(MalformedMessage("the snapshot conflicts with committed entries").into());
        }
        let mut incoming = self.incoming.lock();
        let from = vote.leader_id.voted_for.broker();
        // A former leader may still be polling while the new one sends.
        let mut done = match incoming.take_if(|known| known.sender_and_end() == (from, last)) {
            Some(IncomingSnapshot::Chunks(receiving)) => self.install(replica, receiving, vote),
            Some(IncomingSnapshot::Whole(Installation { done, .. })) => done,
            None => return Err(unannounced()),
        };
        *incoming = Some(IncomingSnapshot::Whole(Installation { from, last, done: done.clone() }));
        Ok(async move {
            match timeout(RESPONSE_TIMEOUT, done.wait_for(Option::is_some)).await {
                Ok(Ok(done)) => done.clone().transpose(),
                Ok(Err(gone)) => Err(failed(gone)),
                Err(_) => Ok(None),
            }
        })
    }

    /// Starts installing a snapshot and returns a receiver for the result.
    fn install(
        self: &Arc<Self>,
        replica: &Replica,
        receiving: Download,
        vote: Vote,
    ) -> watch::Receiver<Option<Result<Vote, ServeError>>> {
        // If the Raft group has stopped, dropping the result deletes the files.
        let finished = replica.shared.scans.run(move || receiving.finish());
        let (group, (tell, done)) = (Arc::clone(self), watch::channel(None));
        let installed = async move {
            let (meta, received) = finished.await.map_err(failed)?;
            let snapshot = Snapshots { meta, snapshot: Snapshot::Received(Box::new(received)) };
            let raft = group.raft().await.map_err(failed)?;
            raft.install_full_snapshot(vote, snapshot).await.map(|installed| installed.vote).map_err(failed)
        };
        tasks::spawn(TaskKind::Install, async move { tell.send_replace(Some(installed.await)) });
        done
    }
}

impl IncomingSnapshot {
    /// The sending broker and the snapshot's last log id.
    fn sender_and_end(&self) -> (i32, Option<LogId>) {
        match self {
            Self::Chunks(receiving) => (receiving.from, receiving.meta.last_log_id),
            Self::Whole(installing) => (installing.from, installing.last),
        }
    }
}

fn unannounced() -> ServeError {
    ServeError::Stopped("no such snapshot was announced".to_owned())
}

#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
fn failed(error: impl ToString) -> ServeError {
    ServeError::Stopped(error.to_string())
}

/// Converts a transport error for openraft.
pub(super) fn streaming(error: &RaftTransportError) -> StreamingError<RaftTypes> {
    match error {
        RaftTransportError::Unreachable(what) => openraft::errors::Unreachable::from_string(what).into(),
        error => NetworkError::from_string(error).into(),
    }
}

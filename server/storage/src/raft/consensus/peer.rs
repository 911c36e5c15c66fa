//! openraft's network interface to another member. Requests are pipelined, in order, through the `RaftTransport`, which
//! also detects stalled peers. `message` encodes them.

use std::{
    future::Future,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};

use super::{
    catch_up_limits::CatchUpLimits,
    commit_notices::deferred,
    config::{LogId, RaftTypes, Vote},
    groups::{RaftGroup, RaftGroups},
    message::{self, BeginResponse, Chunk, Head, Kind, MalformedMessage, SnapshotStart},
    snapshot::Snapshot,
    store::REQUEST_BYTES_MAX,
    transfer::streaming,
    transport::{Lane, RaftTransport, RaftTransportError},
};
use crate::raft::{node_id::NodeId, storage::directory::ReplicaKey};

/// The maximum number of append requests in flight to one member.
const APPENDS_AT_ONCE: usize = 8;

/// An append of committed entries of at least this size counts as catch-up traffic.
const FILLING_BYTES: usize = REQUEST_BYTES_MAX / 2;

type StreamResult<T> = Result<T, StreamingError<RaftTypes>>;
type RpcResult<T> = Result<T, RPCError<RaftTypes>>;
type Snapshots = openraft::type_config::alias::SnapshotOf<RaftTypes, Snapshot>;

/// Creates the peers of one Raft group.
pub struct Network(Peer);

impl Network {
    pub(super) fn of(group: &Arc<RaftGroup>, groups: &RaftGroups) -> Self {
        let peer = Peer::new(Arc::clone(groups.transport()), Arc::clone(groups.copies()), group.key, group.node);
        Self(Peer { group: Arc::downgrade(group), ..peer })
    }
}

impl RaftNetworkFactory<RaftTypes> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: NodeId, _: &openraft::EmptyNode) -> Peer {
        self.0.clone().to(target)
    }
}

/// A remote member of the Raft group.
#[derive(Clone)]
pub struct Peer {
    transport: Arc<dyn RaftTransport>,
    group: Weak<RaftGroup>,
    key: ReplicaKey,
    own: NodeId,
    pub(super) target: NodeId,
    pub(super) copies: Arc<CatchUpLimits>,
}

impl Peer {
    pub(super) fn new(
        transport: Arc<dyn RaftTransport>,
        copies: Arc<CatchUpLimits>,
        key: ReplicaKey,
        own: NodeId,
    ) -> Self {
        Self { transport, group: Weak::new(), key, own, target: own, copies }
    }

    pub(super) fn to(self, target: NodeId) -> Self {
        Self { target, ..self }
    }

    fn head(&self, kind: Kind) -> Head {
        Head { key: self.key, kind, to: self.target }
    }

    /// Returns how long a new commit index may wait, unless it must be sent at once.
    fn commit_notice_due(&self) -> Option<tokio::time::Instant> {
        let group = self.group.upgrade()?;
        (group.is_watched() && !group.sessions.config.followers_serve_reads)
            .then(|| group.sessions.end_of(group.timing.session_interval()))
    }

    /// Returns the rate to which an operator has limited this member's catching up.
    pub(super) fn throttled_rate(&self) -> Option<f64> {
        self.copies.throttle.rate(self.key, self.target.broker())
    }

    /// Waits until the throttles allow these bytes.
    pub(super) async fn pass_throttle(&self, bytes: u64) {
        if self.throttled_rate().is_some() {
            // The future is boxed, so that the appends without a throttle do not carry its size.
            Box::pin(self.copies.throttle.pass(self.key, self.target.broker(), bytes)).await;
        }
    }

    /// Sends a request immediately and waits up to `within` for the response, or longer in a slow cluster.
    fn call(
        &self,
        action: RPCTypes,
        body: Vec<Bytes>,
        within: Duration,
    ) -> impl Future<Output = RpcResult<Bytes>> + Send + 'static {
        let (id, target) = (self.own, self.target);
        let mut response = self.transport.call(target, Lane::Append, body);
        let group = self.group.clone();
        async move {
            let mut answered = tokio::time::timeout(within, &mut response).await;
            if let (Err(_), Some(slack)) = (&answered, group.upgrade().map(|group| group.view().slack)) {
                answered = tokio::time::timeout(slack, response).await;
            }
            match answered {
                Ok(response) => response.map_err(failed),
                Err(_) => Err(Timeout { action, id, target, timeout: within }.into()),
            }
        }
    }

    /// Sends an append and returns the response. Catch-up traffic waits for a permit first.
    async fn send_in_turn(
        self,
        request: AppendEntriesRequest<RaftTypes>,
    ) -> impl Future<Output = RpcResult<AppendResult<RaftTypes>>> + Send + 'static {
        let bytes = catch_up_bytes(&request);
        if bytes > 0 {
            self.pass_throttle(bytes as u64).await;
        }
        let turn = if fills(&request, bytes) { self.copies.append_turn(self.target).await } else { None };
        let response = self.send_append(request);
        async move {
            let response = response.await;
            drop(turn);
            response
        }
    }

    /// Sends an append and converts the response for openraft. Only the transport's timeout applies: on a slow link the
    /// request waits behind earlier ones, and a retry would have to wait again.
    fn send_append(
        &self,
        request: AppendEntriesRequest<RaftTypes>,
    ) -> impl Future<Output = RpcResult<AppendResult<RaftTypes>>> + Send + 'static + use<> {
        let before = request.prev_log_id;
        let last: Option<LogId> = request.entries.last().map(openraft::entry::RaftEntry::log_id).or(before);
        let (body, checksum) = message::append(self.head(Kind::Append), request);
        let response = self.transport.append(self.target, body, checksum);
        let (group, broker) = (self.group.clone(), self.target.broker());
        response.map(move |response| {
            if let Some(group) = response.is_err().then(|| group.upgrade()).flatten() {
                // openraft does not send a commit index again by itself.
                group.note_behind(broker);
            }
            message::read_append_response(&response.map_err(failed)?, before, last).map_err(malformed)
        })
    }
}

/// Returns the size of an append that begins with a committed entry, or else 0. No producer waits for such an append.
fn catch_up_bytes(request: &AppendEntriesRequest<RaftTypes>) -> usize {
    let first = request.entries.first().map(|entry| openraft::entry::RaftEntry::log_id(entry).index);
    let sizes = request.entries.iter().map(|entry| entry.payload.size());
    if first <= request.leader_commit.map(|committed| committed.index) { sizes.sum() } else { 0 }
}

/// Whether an append of this size needs a permit: it is large, and made of entries that are already committed.
fn fills(request: &AppendEntriesRequest<RaftTypes>, bytes: usize) -> bool {
    let last = request.entries.last().map(|entry| openraft::entry::RaftEntry::log_id(entry).index);
    last < request.leader_commit.map(|committed| committed.index) && bytes >= FILLING_BYTES
}

impl RaftNetworkV2<RaftTypes> for Peer {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<AppendResult<RaftTypes>> {
        self.send_append(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<AppendResult<RaftTypes>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + OptionalSend + Unpin + 'static,
    {
        let peer: &'s Self = self;
        let input = deferred(input, move || peer.commit_notice_due());
        let responses = input.then(move |request| peer.clone().send_in_turn(request)).buffered(APPENDS_AT_ONCE);
        // End the stream at the first failure, so that later responses are not matched with the wrong requests.
        let until_failure = stream::unfold(Some(Box::pin(responses)), |responses| async move {
            let mut responses = responses?;
            let response = responses.next().await?;
            let continues = matches!(response, Ok(Ok(_)));
            Some((response, continues.then_some(responses)))
        });
        Box::pin(async move { Ok(until_failure.boxed()) })
    }

    async fn vote(&mut self, request: VoteRequest<RaftTypes>, option: RPCOption) -> RpcResult<VoteResponse<RaftTypes>> {
        super::serve::log_vote(self.key, self.own, &request.vote);
        let body = message::vote(self.head(Kind::Vote), &request);
        let response = self.call(RPCTypes::Vote, body, option.hard_ttl()).await?;
        message::read_vote_response(&response).map_err(malformed)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> RpcResult<VoteResponse<RaftTypes>> {
        // openraft's own timers know nothing of the view.
        if self.group.upgrade().is_some_and(|group| group.defers_election()) {
            return Err(Unreachable::from_string("the election is deferred").into());
        }
        let body = message::vote(self.head(Kind::PreVote), &request);
        let response = self.call(RPCTypes::Vote, body, option.hard_ttl()).await?;
        message::read_vote_response(&response).map_err(malformed)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<RaftTypes>> {
        let body = message::transfer(self.head(Kind::Transfer), &request);
        let response = self.call(RPCTypes::TransferLeader, body, option.hard_ttl()).await?;
        message::read_transfer_response(&response).map_err(malformed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshots,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        self.send_snapshot(vote, snapshot, cancel).await
    }
}

/// The three requests that carry a snapshot.
impl Peer {
    pub(super) async fn begin_snapshot(&self, begin: &SnapshotStart, within: Duration) -> StreamResult<BeginResponse> {
        let response = self.call_bulk(message::begin(self.head(Kind::SnapshotBegin), begin), within).await?;
        message::read_begin_response(&response).map_err(malformed_stream)
    }

    pub(super) async fn send_piece(&self, piece: Chunk, within: Duration) -> StreamResult<()> {
        self.call_bulk(message::piece(self.head(Kind::SnapshotPiece), piece), within).await.map(drop)
    }

    /// Asks for the result of a transfer. `None` means that the snapshot is not installed yet.
    pub(super) async fn end_snapshot(
        &self,
        vote: Vote,
        last: Option<LogId>,
        within: Duration,
    ) -> StreamResult<Option<Vote>> {
        let body = message::end(self.head(Kind::SnapshotEnd), &vote, last.as_ref());
        message::read_end_response(&self.call_bulk(body, within).await?).map_err(malformed_stream)
    }

    async fn call_bulk(&self, body: Vec<Bytes>, within: Duration) -> StreamResult<Bytes> {
        match tokio::time::timeout(within, self.transport.call(self.target, Lane::Bulk, body)).await {
            Ok(response) => response.map_err(|error| streaming(&error)),
            Err(_) => Err(streaming(&RaftTransportError::Timeout)),
        }
    }
}

fn failed(error: RaftTransportError) -> RPCError<RaftTypes> {
    match error {
        RaftTransportError::Unreachable(what) => Unreachable::from_string(what).into(),
        RaftTransportError::Lost(_) | RaftTransportError::Timeout => NetworkError::from_string(error).into(),
    }
}

fn malformed_stream(error: MalformedMessage) -> StreamingError<RaftTypes> {
    NetworkError::from_string(error).into()
}

fn malformed(error: MalformedMessage) -> RPCError<RaftTypes> {
    NetworkError::from_string(error).into()
}

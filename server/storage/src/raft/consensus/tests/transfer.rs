//! Snapshot transfers to a slow disk, after an abandoned attempt and in parallel, and the limit on catch-up appends.

use std::{
    future::pending,
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use openraft::{RaftNetworkV2, entry::RaftEntry, network::RPCOption, raft::AppendEntriesRequest};
use tidemark_system::Mutex;

use super::{cluster::*, crash::source, gated_disk::Gate, *};
use crate::raft::{
    Lane, RaftGroups, RaftTransport, RaftTransportError,
    consensus::{
        catch_up_limits::{APPENDS_AT_ONCE, AT_ONCE, CatchUpLimits},
        config::{LogId, Vote},
        entry::{Effect, Entry, Frame, Payload},
        message::Kind,
        peer::Peer,
        snapshot::{PinnedLog, Snapshot, SnapshotMeta},
        store::REQUEST_BYTES_MAX,
    },
};

type Snapshots = openraft::type_config::alias::SnapshotOf<super::super::config::RaftTypes, Snapshot>;

/// A call that takes longer ends its connection.
const CALL_WITHIN: Duration = Duration::from_secs(10);

/// A link to a member whose disk stalls when the first snapshot transfer ends.
struct Link {
    groups: RaftGroups,
    gate: Arc<Gate>,
    ends: AtomicU32,
    /// Whether the response to that end request is lost. If so, the disk resumes at the next chunk, and otherwise at
    /// the next end request.
    loses: bool,
}

impl RaftTransport for Link {
    fn call(&self, _: NodeId, _: Lane, body: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        let body = Bytes::from(body.concat());
        let is_end = body[20] == Kind::SnapshotEnd as u8;
        let before = self.ends.fetch_add(is_end.into(), Ordering::Relaxed);
        match (is_end, before) {
            (true, 0) => self.gate.close(),
            (false, 0) => {}
            _ => self.gate.open(),
        }
        let serving = self.groups.serve(node(9), body);
        if is_end && before == 0 && self.loses {
            return std::future::ready(Err(RaftTransportError::Timeout)).boxed();
        }
        async move {
            let response = tokio::time::timeout(CALL_WITHIN, serving).await.map_err(|_| RaftTransportError::Timeout)?;
            response
                .map(|parts| Bytes::from(parts.concat()))
                .map_err(|error| RaftTransportError::Lost(error.to_string()))
        }
        .boxed()
    }
}

fn peer(transport: Arc<dyn RaftTransport>, copies: &Arc<CatchUpLimits>, to: i32) -> Peer {
    Peer::new(transport, Arc::clone(copies), KEY, node(9)).to(node(to))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_slow_disk_still_catches_up() {
    let source = source().await;
    let vote = source.replica(9).read().member.as_ref().unwrap().vote.unwrap();
    for loses in [false, true] {
        let mut late = Cluster::empty();
        late.add(1, ReplicaKind::Learner { node: node(1) }).await;
        let (groups, gate) = (late.running[&1].groups.clone(), Arc::clone(&late.gates[&1]));
        let way = Arc::new(Link { groups, gate, ends: AtomicU32::new(0), loses });
        let peer = peer(way.clone(), &Arc::default(), 1);
        let send = || peer.send_snapshot(vote, source.replica(9).pin_applied().unwrap(), pending());
        if loses {
            assert!(send().await.is_err());
        }
        send().await.unwrap();
        assert!(way.ends.load(Ordering::Relaxed) > 1);
        assert_eq!(rounds(late.replica(1)), (0..60).collect::<Vec<_>>());
    }
}

/// A transport that records the recipients and never responds.
#[derive(Default)]
struct SilentTransport(Mutex<Vec<i32>>);

impl RaftTransport for SilentTransport {
    fn call(&self, to: NodeId, _: Lane, _: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        self.0.lock().push(to.broker());
        pending().boxed()
    }
}

/// Begins to copy an empty log.
fn copying(peer: &Peer) -> BoxFuture<'_, ()> {
    let meta = SnapshotMeta { last_log_id: Some(LogId::new_term_index(1, 1)), ..SnapshotMeta::default() };
    let of = make(&open_storage(Arc::new(fresh()), 9), ReplicaKind::Learner { node: node(9) });
    let snapshot = Snapshot::Pinned(PinnedLog { files: Vec::new(), log_start_offset: 0, of });
    let sending = peer.send_snapshot(Vote::new_committed(1, node(9)), Snapshots { meta, snapshot }, pending());
    sending.map(drop).boxed()
}

#[tokio::test]
async fn concurrent_catch_ups_per_broker_are_limited() {
    let (silent, copies) = (Arc::new(SilentTransport::default()), Arc::default());
    let (one, other) = (peer(silent.clone(), &copies, 1), peer(silent.clone(), &copies, 2));
    let begun = || silent.0.lock().len();
    let mut all: Vec<_> = (0..AT_ONCE + 2).map(|_| copying(&one)).collect();
    assert!(all.iter_mut().all(|copy| copy.now_or_never().is_none()));
    assert_eq!(begun(), AT_ONCE);
    assert!(copying(&other).now_or_never().is_none());
    assert_eq!(begun(), AT_ONCE + 1, "each broker has its own limit");
    drop(all.remove(0));
    assert!(all.iter_mut().all(|copy| copy.now_or_never().is_none()));
    assert_eq!(begun(), AT_ONCE + 2);
}

/// An append of one maximum-size entry with the given commit index.
fn append(index: u64, committed: u64) -> AppendEntriesRequest<super::super::config::RaftTypes> {
    let id = |index| LogId::new_term_index(1, index);
    let frame = Frame { size: REQUEST_BYTES_MAX, effect: Effect::Batch, ..Frame::default() };
    AppendEntriesRequest {
        vote: Vote::new_committed(1, node(9)),
        prev_log_id: Some(id(index - 1)),
        entries: vec![Entry::new(id(index), Payload::Frame(frame))],
        leader_commit: Some(id(committed)),
    }
}

#[tokio::test]
async fn old_entries_take_turns_and_new_ones_do_not_wait_for_them() {
    let (silent, copies) = (Arc::new(SilentTransport::default()), Arc::default());
    let sent = || silent.0.lock().len();
    let (mut behind, mut caught_up) = (peer(silent.clone(), &copies, 1), peer(silent.clone(), &copies, 1));
    let option = || RPCOption::new(Duration::from_secs(1));
    let old = stream::iter((1..).map(|index| append(index, 1000)));
    let mut responses = behind.stream_append(old, option()).await.unwrap();
    assert!(responses.next().now_or_never().is_none());
    assert_eq!(sent(), APPENDS_AT_ONCE);
    let new = stream::iter([append(1001, 1000)]).chain(stream::pending());
    assert!(caught_up.stream_append(new, option()).await.unwrap().next().now_or_never().is_none());
    assert_eq!(sent(), APPENDS_AT_ONCE + 1);
}

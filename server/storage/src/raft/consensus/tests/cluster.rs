//! An in-process test cluster. Each broker has a simulated disk and one replica of the partition. The network between
//! them can cut links, delay messages and lose responses.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tidemark_record::{BatchHeader, batch};
use tidemark_system::Mutex;
use tokio::{sync::watch, time::Instant};

use super::{
    gated_disk::{Gate, GatedDisk},
    *,
};
use crate::{
    log::{FrameBytes, IndexedFrame, Log},
    os::disk::RealDisk,
    raft::{
        AppendCondition, BatchPosition, CommitListener, Lane, ProposalOutcome, RaftGroupTiming, RaftGroups,
        RaftTransport, RaftTransportError, ReplicaError, Role, VisibleData,
        consensus::{message, sessions::SessionConfig},
    },
};

pub use crate::fixtures::{bytes_of, until};

/// How long a test waits for an expected event.
pub const SOON: Duration = Duration::from_secs(30);

/// A member that does not respond for this long counts as hung.
const STALL: Duration = Duration::from_secs(1);

/// Short timeouts for fast elections.
const TIMING: RaftGroupTiming = RaftGroupTiming { heartbeat_ms: 100, election_ms_min: 300, election_ms_max: 500 };

/// One run of a broker: its unique number, its Raft groups and its replica.
type RunningMember = (u64, RaftGroups, Arc<Replica>);

/// The network of one cluster.
#[derive(Default)]
pub struct Net {
    /// The current run of each broker.
    brokers: Mutex<BTreeMap<i32, RunningMember>>,
    starts: AtomicU64,
    /// The links (from, to) that drop requests.
    cut: Mutex<BTreeSet<(i32, i32)>>,
    /// The number of dropped requests per link.
    lost: Mutex<BTreeMap<(i32, i32), usize>>,
    /// The links that deliver requests but hold back responses.
    hung: watch::Sender<BTreeSet<(i32, i32)>>,
    /// Whether appends lose their commit index.
    pub hides_commits: AtomicBool,
}

impl Net {
    /// The number of a broker's current run.
    fn start_of(&self, broker: i32) -> Option<u64> {
        self.brokers.lock().get(&broker).map(|(start, ..)| *start)
    }

    /// Proposes a batch to the leader, if there is one, and waits briefly for the commit. Returns `None` if the outcome
    /// is unknown. Responses from killed brokers are ignored.
    pub async fn propose(&self, batch: &Bytes) -> Option<Result<BatchPosition, ReplicaError>> {
        let leads = |(_, (_, _, replica)): &(&i32, &RunningMember)| replica.role().leads();
        let leader = self
            .brokers
            .lock()
            .iter()
            .filter(leads)
            .map(|(at, (start, _, replica))| (*at, *start, replica.clone()))
            .max_by_key(|(_, _, replica)| replica.role().epoch());
        let (broker, start, replica) = leader?;
        let header = batch::verify(batch).unwrap();
        let response = match replica.propose(batch.clone(), &header, AppendCondition::default(), 0) {
            Ok(ProposalOutcome::Appended(appended)) => Ok(appended),
            Ok(ProposalOutcome::Pending(proposal)) => {
                tokio::time::timeout(Duration::from_millis(1500), proposal.committed()).await.ok()?
            }
            Err(error) => Err(error),
        };
        (self.start_of(broker) == Some(start)).then_some(response)
    }

    /// The number of requests dropped on a cut link.
    pub fn lost(&self, from: i32, to: i32) -> usize {
        self.lost.lock().get(&(from, to)).copied().unwrap_or(0)
    }

    /// Cuts or restores a link in one direction.
    pub fn cut(&self, from: i32, to: i32, cut: bool) {
        let mut ways = self.cut.lock();
        if cut {
            ways.insert((from, to))
        } else {
            ways.remove(&(from, to))
        };
    }

    /// Isolates or reconnects a broker.
    pub fn isolate(&self, broker: i32, others: &[i32], cut: bool) {
        for other in others.iter().filter(|other| **other != broker) {
            self.cut(broker, *other, cut);
            self.cut(*other, broker, cut);
        }
    }

    /// Holds back or releases the responses on a link.
    pub fn hang(&self, from: i32, to: i32, hang: bool) {
        self.hung.send_modify(|ways| {
            if hang {
                ways.insert((from, to))
            } else {
                ways.remove(&(from, to))
            };
        });
    }
}

/// The transport of one broker.
struct Wire {
    own: i32,
    /// A killed broker must send nothing, because its later state may be missing from the disk it left behind.
    alive: Arc<AtomicBool>,
    net: Weak<Net>,
}

impl RaftTransport for Wire {
    fn append(
        &self,
        to: NodeId,
        body: Vec<Bytes>,
        checksum: u32,
    ) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        assert_eq!(checksum, crate::os::checksum::crc32c(&body.concat()));
        self.call(to, Lane::Append, body)
    }

    fn call(&self, to: NodeId, _: Lane, body: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        let gone = || std::future::ready(Err(RaftTransportError::Unreachable("cut".to_owned()))).boxed();
        let (own, to) = (self.own, to.broker());
        let Some(net) = self.net.upgrade() else { return gone() };
        let Some((start, groups, _)) = net.brokers.lock().get(&to).cloned() else { return gone() };
        if net.cut.lock().contains(&(own, to)) {
            *net.lost.lock().entry((own, to)).or_default() += 1;
            return gone();
        }
        if !self.alive.load(Ordering::SeqCst) {
            return gone();
        }
        let body = if net.hides_commits.load(Ordering::SeqCst) { without_commit(body) } else { body };
        let serving = groups.serve(NodeId::new(own, 0), Bytes::from(body.concat()));
        let mut hung = net.hung.subscribe();
        let answered = async move {
            let response = serving.await;
            let _ = hung.wait_for(|ways| !ways.contains(&(to, own))).await;
            response
        };
        async move {
            let response = tokio::time::timeout(STALL, answered).await.map_err(|_| RaftTransportError::Timeout)?;
            // A killed broker sends no response, even if it processed the request.
            if net.start_of(to) != Some(start) || net.cut.lock().contains(&(to, own)) {
                return Err(RaftTransportError::Lost("cut".to_owned()));
            }
            response
                .map(|parts| Bytes::from(parts.concat()))
                .map_err(|error| RaftTransportError::Lost(error.to_string()))
        }
        .boxed()
    }
}

fn without_commit(body: Vec<Bytes>) -> Vec<Bytes> {
    let whole = Bytes::from(body.concat());
    let mut fields = message::Fields::new(&whole);
    let head = message::Head::decode(&mut fields).unwrap();
    if head.kind != message::Kind::Append {
        return body;
    }
    let mut request = message::read_append(&mut fields).unwrap();
    request.leader_commit = None;
    message::append(head, request).0
}

/// The events that a replica has reported to its listener.
#[derive(Debug)]
pub struct RecordingListener {
    pub high_watermark: watch::Sender<i64>,
    pub roles: Mutex<Vec<Role>>,
}

impl CommitListener for RecordingListener {
    fn on_commit(&self, high_watermark: i64, _: VisibleData) {
        self.high_watermark.send_modify(|known| *known = (*known).max(high_watermark));
    }
    fn on_failure(&self) {}
    fn on_role_change(&self, role: Role) {
        self.roles.lock().push(role);
    }
}

/// A running broker.
pub struct Broker {
    alive: Arc<AtomicBool>,
    pub storage: Arc<Storage>,
    pub groups: RaftGroups,
    pub replica: Arc<Replica>,
    pub heard: Arc<RecordingListener>,
}

/// Brokers 1, 2, 3, … of one partition.
pub struct Cluster {
    pub net: Arc<Net>,
    pub disks: BTreeMap<i32, SimDisk>,
    pub gates: BTreeMap<i32, Arc<Gate>>,
    pub running: BTreeMap<i32, Broker>,
}

impl Cluster {
    /// Starts `count` voters, and waits until their leader has committed the first membership. Until then, it refuses
    /// to change the members.
    pub async fn of(count: i32) -> Self {
        let mut cluster = Self::empty();
        let voters: Vec<NodeId> = (1..=count).map(node).collect();
        for broker in 1..=count {
            let kind = ReplicaKind::Voter { node: node(broker), voters: &voters };
            cluster.add(broker, kind).await;
        }
        let Broker { groups, replica, .. } = &cluster.running[&cluster.leader().await];
        until("the members are settled", || groups.status(replica).unwrap().consists_of(&voters)).await;
        cluster
    }

    /// Starts a cluster on real directories with production settings.
    pub async fn on_real_disks(dir: &Path, count: i32) -> Self {
        let mut cluster = Self::empty();
        let voters: Vec<NodeId> = (1..=count).map(node).collect();
        for broker in 1..=count {
            let config = StorageConfig::new(dir.join(broker.to_string()), broker);
            let storage = Storage::open(Arc::new(RealDisk), &config, &Random::os()).unwrap();
            let kind = ReplicaKind::Voter { node: node(broker), voters: &voters };
            let replica = storage.create_replica(KEY, "t-0", LogConfig::default(), kind).unwrap();
            cluster.run(broker, storage, replica.clone()).await;
            replica.configure(LogConfig::default(), i64::MAX, i64::MAX);
        }
        cluster.leader().await;
        cluster
    }

    pub fn empty() -> Self {
        Self { net: Arc::default(), disks: BTreeMap::new(), gates: BTreeMap::new(), running: BTreeMap::new() }
    }

    /// Starts a new broker with a new replica.
    pub async fn add(&mut self, broker: i32, kind: ReplicaKind<'_>) {
        self.disks.insert(broker, fresh());
        let storage = self.open(broker);
        let replica = make(&storage, kind);
        storage.sync().unwrap();
        self.run(broker, storage, replica).await;
    }

    fn open(&mut self, broker: i32) -> Arc<Storage> {
        let (disk, gate) = (self.disks[&broker].clone(), Gate::new(Duration::ZERO));
        self.gates.insert(broker, Arc::clone(&gate));
        open_storage(Arc::new(GatedDisk { disk, gate }), broker)
    }

    pub async fn run(&mut self, broker: i32, storage: Arc<Storage>, replica: Arc<Replica>) {
        let alive = Arc::new(AtomicBool::new(true));
        let wire = Arc::new(Wire { own: broker, alive: Arc::clone(&alive), net: Arc::downgrade(&self.net) });
        let sessions = SessionConfig {
            ticking: None,
            loaded_max: 0,
            followers_serve_reads: false,
            random: Random::os(),
            liveness: Default::default(),
        };
        let groups = RaftGroups::with_sessions(wire, TIMING, sessions).unwrap();
        let heard =
            RecordingListener { high_watermark: watch::Sender::new(replica.high_watermark()), roles: Mutex::default() };
        let heard = Arc::new(heard);
        replica.listen(heard.clone());
        replica.configure(log_config(), i64::MAX, i64::MAX);
        if !matches!(replica.role(), Role::Solo { .. }) && !replica.has_failed() {
            groups.start(&replica).await.unwrap();
        }
        let start = self.net.starts.fetch_add(1, Ordering::Relaxed);
        self.net.brokers.lock().insert(broker, (start, groups.clone(), replica.clone()));
        self.running.insert(broker, Broker { alive, storage, groups, replica, heard });
    }

    /// Kills a broker. `disk` computes the state in which its disk is left.
    pub async fn kill(&mut self, broker: i32, disk: impl FnOnce(&SimDisk) -> SimDisk) {
        let gone = self.running.remove(&broker).unwrap();
        self.net.brokers.lock().remove(&broker);
        gone.alive.store(false, Ordering::SeqCst);
        let left = disk(&self.disks[&broker]);
        self.disks.insert(broker, left);
        self.gates[&broker].open();
        gone.groups.stop(&gone.replica).await.unwrap();
        // Any further writes go to the discarded disk.
        drop(gone.storage.close());
    }

    /// Restarts a broker from its disk.
    pub async fn start(&mut self, broker: i32) {
        let storage = self.open(broker);
        let replica = storage.replicas().pop().unwrap().1;
        self.run(broker, storage, replica).await;
    }

    /// Waits until a leader is known to another broker too, and returns it.
    pub async fn leader(&self) -> i32 {
        let deadline = Instant::now() + SOON;
        loop {
            let leaders: Vec<(i32, i32)> = self
                .running
                .iter()
                .filter_map(|(broker, running)| match running.replica.role() {
                    Role::Leader { epoch } => Some((epoch, *broker)),
                    _ => None,
                })
                .collect();
            if let Some((epoch, leader)) = leaders.into_iter().max() {
                let follows = |running: &&Broker| running.replica.role().epoch() == epoch;
                if self.running.values().filter(follows).count() >= self.running.len().min(2) {
                    return leader;
                }
            }
            assert!(Instant::now() < deadline, "no leader");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Transfers the leadership until a broker has it. One that has just started can lose the election.
    pub async fn make_leader(&self, wanted: i32) {
        let deadline = Instant::now() + SOON;
        while let Some(leader) = Some(self.leader().await).filter(|leader| *leader != wanted) {
            let Broker { groups, replica, .. } = &self.running[&leader];
            let outcome = groups.transfer(replica, node(wanted)).await;
            assert!(Instant::now() < deadline, "broker {wanted} does not become the leader: {outcome:?}");
        }
    }

    pub fn replica(&self, broker: i32) -> &Arc<Replica> {
        &self.running[&broker].replica
    }

    /// Proposes one batch on a broker and waits for the commit. Responses from killed brokers are ignored.
    pub async fn write(&self, broker: i32, round: i64) -> Result<BatchPosition, ReplicaError> {
        let bytes = bytes_of(round);
        let header = batch::verify(&bytes).unwrap();
        match self.replica(broker).propose(bytes, &header, AppendCondition::default(), 0)? {
            ProposalOutcome::Appended(appended) => Ok(appended),
            ProposalOutcome::Pending(proposal) => proposal.committed().await,
        }
    }

    pub async fn write_rounds(&self, rounds: std::ops::Range<i64>) {
        for round in rounds {
            self.write_somewhere(round).await;
        }
    }

    /// Writes one batch to the current leader, retrying until it is committed.
    pub async fn write_somewhere(&self, round: i64) -> BatchPosition {
        let deadline = Instant::now() + SOON;
        loop {
            let leader = self.leader().await;
            if let Ok(Ok(done)) = tokio::time::timeout(Duration::from_secs(3), self.write(leader, round)).await {
                return done;
            }
            assert!(Instant::now() < deadline, "not written");
        }
    }

    /// Waits until a broker's high watermark reaches `offset`.
    pub async fn committed(&self, broker: i32, offset: i64) {
        let mut seen = self.running[&broker].heard.high_watermark.subscribe();
        let wait = seen.wait_for(|high_watermark| *high_watermark >= offset);
        let waited = tokio::time::timeout(SOON, wait).await;
        assert!(waited.is_ok(), "broker {broker} is not at {offset}:{}", self.ends());
    }

    /// Describes each member's failure, if any, and its frames around the end of the shortest log (index, epoch, base
    /// offset, next offset).
    fn ends(&self) -> String {
        let disk_of = |broker: &i32| open_storage(Arc::new(self.disks[broker].process_killed()), *broker);
        let stored: Vec<_> = self.running.keys().map(disk_of).collect();
        let logs = stored.iter().map(|storage| storage.replicas().pop().unwrap().1).collect::<Vec<_>>();
        let end = logs.iter().filter_map(|replica| replica.with_log(Log::next_index).ok()).min().unwrap();
        let reported = |(running, replica): (&Broker, &Arc<Replica>)| {
            let failure = running.groups.status(&running.replica).ok().and_then(|status| status.failure);
            let frames =
                replica.with_log(|log| log.frames(end.saturating_sub(12), end + 4, FrameBytes::Headers).unwrap());
            let frames = frames.unwrap_or_default().into_iter().map(|IndexedFrame { index, header, .. }| {
                (index, header.partition_leader_epoch, header.base_offset, header.next_offset())
            });
            format!("\n{failure:?} {:?}", frames.collect::<Vec<_>>())
        };
        self.running.values().zip(&logs).map(reported).collect()
    }
}

/// All batches from the log start offset to the high watermark.
pub fn batches(replica: &Replica) -> Vec<Vec<u8>> {
    let end = replica.high_watermark();
    let mut offset = replica.with_log(|log| log.log_start_offset()).unwrap();
    let mut batches = Vec::new();
    while offset < end {
        let read = replica.with_log(|log| log.read(offset, 1, true, end)).unwrap().unwrap();
        let bytes = read.to_vec().unwrap();
        offset = batch::verify(&bytes).unwrap().next_offset();
        batches.push(bytes);
    }
    batches
}

/// The headers of the committed batches.
pub fn headers(replica: &Replica) -> Vec<BatchHeader> {
    batches(replica).iter().map(|bytes| BatchHeader::parse(bytes).unwrap()).collect()
}

/// The round numbers of the committed batches. Also checks that each batch is unchanged.
pub fn rounds(replica: &Replica) -> Vec<i64> {
    let round_of = |bytes: Vec<u8>| {
        let round = BatchHeader::parse(&bytes).unwrap().base_timestamp / 10;
        assert_eq!(bytes[16..], bytes_of(round)[16..]);
        round
    };
    batches(replica).into_iter().map(round_of).collect()
}

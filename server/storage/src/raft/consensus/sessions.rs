//! Sessions between brokers, which replace the heartbeats of single Raft groups.
//!
//! A broker sends a heartbeat to every broker with which it shares a group. In these heartbeats, its leaders *register*
//! with their followers. A registered follower starts no election and grants no vote, until the leader withdraws or the
//! session ends. Commits still need a majority, so a wrong session can cost availability, but no record.
//!
//! This file has the side that sends, and `sessions_in` the side that receives.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, stream::FuturesOrdered};
use tidemark_system::Mutex;
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, sleep, sleep_until},
};

use super::{
    groups::{RaftGroups, WeakGroups},
    heartbeat::{self, CHANGES_MAX, Change, Heartbeat, HeartbeatResponse},
    sessions_in::Incoming,
    transport::Lane,
};
use crate::{
    liveness::Liveness,
    os::{memory, random::Random},
    raft::{
        node_id::NodeId,
        storage::directory::{ReplicaKey, Shared},
    },
    tasks::{self, TaskKind},
};

/// The most heartbeats that wait for their responses on a slow link.
const IN_FLIGHT_MAX: usize = 8;
/// Changes wait this long for others, so that thousands of them need only a few heartbeats.
const LINGER: Duration = Duration::from_millis(10);
/// The most groups that hold an election at once, that repair a follower, and that are loaded for a record. Thousands at once
/// would delay the heartbeats until the sessions end, and that would cause even more work.
const AT_ONCE: usize = 32;
/// Without a view, a broker whose disk has hung for this long leaves the leadership to others.
const DISK_STALL: Duration = Duration::from_secs(3);
/// After this many failed attempts, the broker checks whether it still shares a group with the other one.
const ATTEMPTS_PER_CHECK: u32 = 240;
/// The memory of unloaded instances is returned to the system once none was unloaded for this time, or after `TRIM_PAUSES_MAX`
/// of them. That holds up all allocations for a moment.
const TRIM_AFTER: Duration = Duration::from_secs(2);
const TRIM_PAUSES_MAX: u32 = 30;

/// How the Raft groups of a broker rest.
#[derive(Debug, Clone)]
#[doc(hidden)]
pub struct SessionConfig {
    /// The group that keeps openraft's own timers, because the sessions must not depend on the metadata.
    pub ticking: Option<ReplicaKey>,
    /// With more loaded instances than this, they are unloaded as soon as they are idle.
    pub loaded_max: usize,
    /// Whether clients are sent to followers, which then must learn of each commit at once.
    pub followers_serve_reads: bool,
    pub random: Random,
    pub liveness: Liveness,
}

/// What the groups of a broker share.
#[derive(Debug)]
pub(super) struct Sessions {
    pub config: SessionConfig,
    /// Set once the cluster's level allows sessions.
    pub is_enabled: AtomicBool,
    /// Set once this broker's members have started. Until then it could only refuse registrations.
    pub is_accepting: AtomicBool,
    pub incoming: Mutex<BTreeMap<i32, Incoming>>,
    pub elections: Semaphore,
    pub repairs: Semaphore,
    pub wakings: Semaphore,
    outgoing: Mutex<BTreeMap<i32, Outgoing>>,
    loaded: AtomicUsize,
    /// The instances that were unloaded since memory was last returned.
    untrimmed: AtomicUsize,
    storage: OnceLock<Weak<Shared>>,
    created: Instant,
}

/// The session with one other broker.
#[derive(Debug, Default)]
struct Outgoing {
    /// The id of the current or last session, and whether it lasts.
    id: u64,
    is_up: bool,
    /// When the last heartbeat was sent that the broker has answered in that session, and in the one before.
    responded: [Option<(u64, Instant)>; 2],
    changes: VecDeque<Change>,
    changed: Arc<Notify>,
}

impl Sessions {
    pub fn new(config: SessionConfig) -> Self {
        let (is_enabled, is_accepting, incoming, outgoing, loaded, untrimmed, storage) = Default::default();
        let [elections, repairs, wakings] = [AT_ONCE; 3].map(Semaphore::new);
        Self {
            config,
            is_enabled,
            is_accepting,
            incoming,
            elections,
            repairs,
            wakings,
            outgoing,
            loaded,
            untrimmed,
            storage,
            created: Instant::now(),
        }
    }

    /// Returns when the current interval ends. All groups get the same time, so their messages share a write.
    pub fn end_of(&self, interval: Duration) -> Instant {
        let intervals = self.created.elapsed().div_duration_f64(interval).floor();
        self.created + interval.mul_f64(intervals + 1.0)
    }

    /// Returns the id of the session with a broker, if there is one.
    pub fn id_with(&self, broker: i32) -> Option<u64> {
        self.outgoing.lock().get(&broker).filter(|session| session.is_up).map(|session| session.id)
    }

    /// Returns when the last heartbeat was sent that a broker has answered in a session.
    pub fn responded(&self, broker: i32, id: u64) -> Option<Instant> {
        let responded = self.outgoing.lock().get(&broker)?.responded;
        responded.into_iter().flatten().find(|(session, _)| *session == id).map(|(_, at)| at)
    }

    /// Queues a change for the next heartbeat, if the session still lasts.
    pub fn send(&self, broker: i32, id: u64, change: Change) {
        if let Some(session) = self.outgoing.lock().get_mut(&broker).filter(|session| session.is_up && session.id == id)
        {
            session.changes.push_back(change);
            session.changed.notify_one();
        }
    }

    pub fn note_loaded(&self) {
        self.loaded.fetch_add(1, Ordering::Relaxed);
    }

    pub fn note_unloaded(self: &Arc<Self>) {
        self.loaded.fetch_sub(1, Ordering::Relaxed);
        if self.is_enabled.load(Ordering::Relaxed) && self.untrimmed.fetch_add(1, Ordering::AcqRel) == 0 {
            let sessions = Arc::clone(self);
            tasks::spawn(TaskKind::RaftSession, async move {
                for _ in 0..TRIM_PAUSES_MAX {
                    let before = sessions.untrimmed.load(Ordering::Acquire);
                    sleep(TRIM_AFTER).await;
                    if sessions.untrimmed.load(Ordering::Acquire) == before {
                        break;
                    }
                }
                sessions.untrimmed.store(0, Ordering::Release);
                memory::release_unused();
            });
        }
    }

    pub fn loaded(&self) -> usize {
        self.loaded.load(Ordering::Relaxed)
    }

    pub fn watch_disk(&self, storage: &Arc<Shared>) {
        self.storage.get_or_init(|| Arc::downgrade(storage));
    }

    /// How long the oldest running call of the disk has taken.
    pub fn disk_wait(&self) -> Duration {
        self.storage
            .get()
            .and_then(Weak::upgrade)
            .map_or(Duration::ZERO, |storage| storage.journal.disk_watch().pending())
    }

    /// Whether the disk has hung for seconds, in a cluster whose level has no pings to compare it with others.
    pub fn is_disk_stalled(&self) -> bool {
        !self.config.liveness.view().is_active() && self.disk_wait() > DISK_STALL
    }
}

impl RaftGroups {
    /// The kind of request that the cluster's level must allow.
    pub(crate) const HEARTBEAT: u8 = super::message::Kind::Heartbeat as u8;

    /// Lets the groups rest from now on. The cluster's level must allow the heartbeats of sessions.
    pub(crate) fn enable_sessions(&self) {
        if !self.sessions().is_enabled.swap(true, Ordering::AcqRel) {
            for (_, (group, _)) in self.all_running().iter().filter(|(_, (group, _))| group.is_watched()) {
                group.loaded().inspect(|raft| group.set_timers(raft));
                group.stir();
            }
        }
    }

    /// Accepts the sessions of other brokers from now on, because the members on this broker have started.
    pub(crate) fn accept_sessions(&self) {
        self.sessions().is_accepting.store(true, Ordering::Release);
    }

    /// The number of members whose openraft instance is in memory.
    pub(crate) fn loaded_count(&self) -> usize {
        self.sessions().loaded()
    }

    /// Starts to keep a session with a broker, unless there is one.
    pub(super) fn keep_session(&self, broker: i32) {
        self.sessions().outgoing.lock().entry(broker).or_insert_with(|| {
            let session = Outgoing::default();
            let sender = Sender { groups: self.downgrade(), broker, changed: Arc::clone(&session.changed) };
            tasks::spawn(TaskKind::RaftSession, sender.run());
            session
        });
    }

    /// Makes every group with a member on this broker look at its state again.
    fn stir_groups_with(&self, broker: i32) {
        let shared = self.all_running().into_iter().filter(|(_, (_, replica))| replica.has_member_on(broker));
        shared.for_each(|(_, (group, _))| group.stir());
    }
}

/// A heartbeat with the time at which it was sent, and its response.
type Exchange = (Instant, Heartbeat, HeartbeatResponse);

/// Sends the heartbeats to one broker.
struct Sender {
    groups: WeakGroups,
    broker: i32,
    changed: Arc<Notify>,
}

impl Sender {
    async fn run(self) -> Option<()> {
        for attempt in 1_u32.. {
            let interval = self.groups.upgrade()?.timing().session_interval();
            let liveness = self.groups.upgrade()?.sessions().config.liveness.clone();
            liveness.until(|view| view.peer(self.broker).is_connected()).await;
            tokio::select! {
                biased;
                () = liveness.until(|view| !view.peer(self.broker).is_connected()) => {}
                // A leader that waits for the disk cannot withdraw, so a new session ends all registrations.
                () = liveness.until_next(|view| view.own.impairment.is_some()) => {}
                _ = self.run_session(interval) => {}
            }
            let groups = self.groups.upgrade()?;
            if self.with(&groups, |session| std::mem::take(&mut session.is_up)) {
                tracing::debug!(broker = self.broker, "the session with a broker has ended");
                groups.stir_groups_with(self.broker);
            } else if attempt.is_multiple_of(ATTEMPTS_PER_CHECK) {
                // The next group with a member there starts another task.
                groups.sessions().outgoing.lock().remove(&self.broker);
                groups.stir_groups_with(self.broker);
                break;
            }
            drop(groups);
            sleep(interval / 5).await;
        }
        None
    }

    fn with<T: Default>(&self, groups: &RaftGroups, action: impl FnOnce(&mut Outgoing) -> T) -> T {
        groups.sessions().outgoing.lock().get_mut(&self.broker).map(action).unwrap_or_default()
    }

    /// Returns when a heartbeat fails. The transport decides how long a slow link may take.
    async fn run_session(&self, interval: Duration) -> Option<()> {
        let id = self.groups.upgrade()?.sessions().config.random.u64() | 1;
        let first = self.call(Heartbeat { session: id, is_first: true, changes: Vec::new() })?.await;
        if first.is_none() {
            sleep(interval).await;
        }
        let (sent, ..) = first?;
        let groups = self.groups.upgrade()?;
        self.with(&groups, |session| {
            (session.id, session.is_up, session.responded) = (id, true, [Some((id, sent)), session.responded[0]]);
            session.changes.clear();
        });
        groups.stir_groups_with(self.broker);
        drop(groups);
        let (mut in_flight, mut due) = (FuturesOrdered::new(), Instant::now() + interval);
        loop {
            tokio::select! {
                Some(answered) = in_flight.next() => self.take(id, answered?)?,
                () = self.changed.notified() => due = due.min(Instant::now() + LINGER),
                () = sleep_until(due), if in_flight.len() < IN_FLIGHT_MAX => {
                    let (changes, has_more) = self.with(&self.groups.upgrade()?, |session| {
                        let count = session.changes.len().min(CHANGES_MAX);
                        (session.changes.drain(..count).collect(), !session.changes.is_empty())
                    });
                    in_flight.push_back(self.call(Heartbeat { session: id, is_first: false, changes })?);
                    due = Instant::now() + if has_more { LINGER } else { interval };
                }
            }
        }
    }

    fn call(&self, heartbeat: Heartbeat) -> Option<impl Future<Output = Option<Exchange>> + use<>> {
        let groups = self.groups.upgrade().filter(|groups| !groups.sessions().is_disk_stalled())?;
        let to = NodeId::new(self.broker, 0);
        let sent = Instant::now();
        let response = groups.transport().call(to, Lane::Append, heartbeat::encode(to, &heartbeat));
        Some(response.map(move |response| Some((sent, heartbeat, heartbeat::read_response(&response.ok()?).ok()??))))
    }

    fn take(&self, id: u64, (sent, heartbeat, response): Exchange) -> Option<()> {
        let groups = self.groups.upgrade()?;
        self.with(&groups, |session| session.responded[0] = Some((id, sent)));
        for (change, is_current) in heartbeat.changes.into_iter().zip(response.is_current) {
            if let (Some((group, _)), Some(offer)) = (groups.group(&change.key), change.offer) {
                group.note_answer(id, &offer, is_current);
            }
        }
        response
            .dropped
            .iter()
            .filter_map(|key| groups.group(key))
            .for_each(|(group, _)| group.note_behind(self.broker));
        Some(())
    }
}

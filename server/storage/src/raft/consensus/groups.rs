//! Starts and stops a broker's Raft groups and holds their shared state. `serve` handles requests from other members.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use openraft::Config;
use tidemark_system::{Mutex, MutexGuard, RwLock};

use super::{
    catch_up_limits::CatchUpLimits,
    caught_up::{CatchUpTimes, InSyncCount},
    config::{self, Raft, RaftGroupTiming},
    confirm::{self, Confirmation},
    doubt::Waits,
    instance::Slot,
    lease_queue::LeaseQueue,
    pending::PendingProposals,
    purge,
    registration::Standing,
    sessions::{SessionConfig, Sessions},
    transfer::IncomingSnapshot,
    transport::RaftTransport,
    watch::Watch,
};
use crate::{
    os::{cached::when_cached, random::Random},
    raft::{node_id::NodeId, replica::Replica, role::Role, storage::directory::ReplicaKey},
};

/// Why a Raft group could not be started or changed.
#[derive(Debug, thiserror::Error)]
pub enum RaftGroupError {
    /// The replica is solo or has no log.
    #[error("the replica is not a member of a Raft group")]
    NoMember,
    /// The Raft group is not running on this broker.
    #[error("the Raft group is not running on this broker")]
    NotRunning,
    /// This member is not the leader.
    #[error("this broker is not the leader of the Raft group")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// openraft rejected the operation.
    #[error("{0}")]
    Refused(String),
    /// The operation timed out. It may still complete.
    #[error("timed out waiting for {0}")]
    Timeout(&'static str),
    /// The log or the journal failed.
    #[error("the storage failed: {0}")]
    Storage(String),
}

/// The running Raft member of one replica.
pub struct RaftGroup {
    pub(super) node: NodeId,
    pub(super) key: ReplicaKey,
    pub(super) replica: Weak<Replica>,
    pub(super) slot: Mutex<Slot>,
    /// Counts the state machines. One applies its last entries after its instance has shut down.
    pub(super) machines: Arc<()>,
    /// Whether an instance has run. Only a later one may continue as the leader.
    pub(super) has_run: AtomicBool,
    pub(super) may_elect: AtomicBool,
    pub(super) standing: Mutex<Standing>,
    pub(super) watch: Watch,
    pub(super) sessions: Arc<Sessions>,
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) pending: Arc<PendingProposals>,
    pub(super) line: LeaseQueue,
    pub(super) timing: RaftGroupTiming,
    /// The snapshot that is being received, or was received last.
    pub(super) incoming: Mutex<Option<IncomingSnapshot>>,
    pub(super) started: tokio::time::Instant,
    pub(super) caught_up: Mutex<CatchUpTimes>,
    /// Set when openraft's core has stopped on its own or is about to.
    pub(super) ended: AtomicBool,
    /// Whether the local member may vote and acknowledge entries.
    pub(super) trust: Confirmation,
    groups: WeakGroups,
    pub(super) in_sync: InSyncCount,
}

impl RaftGroup {
    /// The broker's set of Raft groups, unless it has been dropped.
    pub(super) fn groups(&self) -> Option<RaftGroups> {
        self.groups.upgrade()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Milliseconds since the Raft group started on this broker.
    pub(super) fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("node", &self.node).finish_non_exhaustive()
    }
}

/// All Raft groups of a broker. Clones share them.
#[derive(Clone)]
pub struct RaftGroups(Arc<Shared>);

/// A handle that does not keep the groups alive.
#[derive(Clone)]
pub(super) struct WeakGroups(Weak<Shared>);

impl WeakGroups {
    pub fn upgrade(&self) -> Option<RaftGroups> {
        self.0.upgrade().map(RaftGroups)
    }
}

struct Shared {
    transport: Arc<dyn RaftTransport>,
    /// For instances with timers and without them.
    configs: [Arc<Config>; 2],
    sessions: Arc<Sessions>,
    timing: RaftGroupTiming,
    copies: Arc<CatchUpLimits>,
    running: RwLock<HashMap<ReplicaKey, RunningGroup>>,
    /// Local members that are not running although a leader has sent them requests.
    missed: Mutex<HashMap<ReplicaKey, NodeId>>,
    waits: Waits,
}

/// A Raft group and its local replica.
pub(super) type RunningGroup = (Arc<RaftGroup>, Arc<Replica>);

impl std::fmt::Debug for RaftGroups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").finish_non_exhaustive()
    }
}

impl RaftGroups {
    /// Creates an empty set of Raft groups that communicate through `transport`.
    ///
    /// # Errors
    /// Fails if the timeouts are inconsistent.
    pub fn new(transport: Arc<dyn RaftTransport>, timing: RaftGroupTiming) -> Result<Self, RaftGroupError> {
        Self::with_sessions(
            transport,
            timing,
            SessionConfig {
                ticking: None,
                loaded_max: usize::MAX,
                followers_serve_reads: false,
                random: Random::os(),
                liveness: Default::default(),
            },
        )
    }

    /// Like [`Self::new`], with the settings that apply after [`Self::enable_sessions`].
    #[doc(hidden)]
    pub fn with_sessions(
        transport: Arc<dyn RaftTransport>,
        timing: RaftGroupTiming,
        sessions: SessionConfig,
    ) -> Result<Self, RaftGroupError> {
        let config = config::config(timing).map_err(|error| RaftGroupError::Refused(error.to_string()))?;
        let (copies, running, missed) = (Arc::default(), RwLock::default(), Mutex::default());
        let configs = [Arc::clone(&config), config::without_timers(&config)];
        let sessions = Arc::new(Sessions::new(sessions));
        Ok(Self(Arc::new(Shared {
            transport,
            configs,
            sessions,
            timing,
            copies,
            running,
            missed,
            waits: Waits::default(),
        })))
    }

    /// Sets the replication throttles of all groups.
    pub fn throttle(&self, throttles: super::Throttles) {
        self.0.copies.throttle.set(throttles);
    }

    /// Starts Raft for a replica that was recovered or created as a member. The replica starts as a follower.
    ///
    /// # Errors
    /// Fails if the replica is solo or its log cannot be read.
    pub async fn start(&self, replica: &Arc<Replica>) -> Result<(), RaftGroupError> {
        let group = self.create(replica)?;
        let raft = if group.is_watched() { None } else { Some(group.build(replica).await?) };
        replica.group.store(Some(Arc::clone(&group)));
        self.run(&group, replica, raft);
        Ok(())
    }

    fn create(&self, replica: &Arc<Replica>) -> Result<Arc<RaftGroup>, RaftGroupError> {
        let known = replica.read().member.as_ref().map(|member| (member.node, member.epoch(), member.is_sole_voter()));
        let (node, epoch, is_sole_voter) = known.ok_or(RaftGroupError::NoMember)?;
        let (is_whole, started) = (!replica.is_unconfirmed(), tokio::time::Instant::now());
        self.0.sessions.watch_disk(&replica.shared);
        let group = Arc::new(RaftGroup {
            node,
            key: replica_key(replica)?,
            replica: Arc::downgrade(replica),
            slot: Mutex::default(),
            machines: Arc::default(),
            has_run: AtomicBool::new(false),
            may_elect: AtomicBool::new(is_whole),
            standing: Mutex::new(Standing::new(epoch, started)),
            watch: Watch::default(),
            sessions: Arc::clone(&self.0.sessions),
            runtime: tokio::runtime::Handle::current(),
            pending: Arc::default(),
            line: LeaseQueue::default(),
            timing: self.0.timing,
            incoming: Mutex::default(),
            started,
            caught_up: Mutex::default(),
            ended: AtomicBool::new(false),
            trust: Confirmation::new(is_whole),
            groups: self.downgrade(),
            in_sync: InSyncCount::default(),
        });
        if self.0.sessions.config.ticking == Some(group.key) {
            // Without the metadata, no broker could start and take an operator's decision.
            replica.shared.journal.mark_records_of(replica.id);
        }
        if !is_sole_voter {
            // A leader gets time to register.
            group.standing.lock().campaign_at += group.election_timeout() + group.turn(replica, -1);
        }
        Ok(group)
    }

    fn run(&self, group: &Arc<RaftGroup>, replica: &Arc<Replica>, raft: Option<Raft>) {
        replica.log_step("the Raft member has started");
        replica.follow_known_leader();
        if let Some(raft) = raft {
            group.run_instance(raft);
        }
        self.0.running.write().insert(group.key, (Arc::clone(group), Arc::clone(replica)));
        self.missed().remove(&group.key);
        confirm::begin(group.key, group, replica);
        group.stir();
        purge::begin(replica);
    }

    /// Restarts a Raft group whose core has stopped, waiting for one journal sync. Returns false if the group was
    /// stopped deliberately in the meantime.
    ///
    /// # Errors
    /// Fails if the original fault persists.
    pub(super) async fn restart(&self, ended: &Arc<RaftGroup>, replica: &Arc<Replica>) -> Result<bool, RaftGroupError> {
        let storage = |error: &dyn std::fmt::Display| RaftGroupError::Storage(error.to_string());
        // Wait for the old core, so that none of its writes happen after the state is reloaded.
        ended.shut_down().await;
        when_cached(|| replica.reopen_member()).await.map_err(|error| storage(&error))?;
        // openraft assumes that everything in the log at startup is durable.
        replica.journal_synced().await.map_err(|error| storage(&error))?;
        let group = self.create(replica)?;
        let raft = group.build(replica).await?;
        let found = replica.group.compare_and_swap(ended, Some(Arc::clone(&group)));
        if !found.as_ref().is_some_and(|found| Arc::ptr_eq(found, ended)) {
            return Ok(false);
        }
        self.run(&group, replica, Some(raft));
        Ok(true)
    }

    /// Stops Raft for a replica and leaves its log unchanged.
    ///
    /// # Errors
    /// Currently never fails. Stopping a group that is not running does nothing.
    pub async fn stop(&self, replica: &Arc<Replica>) -> Result<(), RaftGroupError> {
        let Some(group) = replica.group.swap(None) else { return Ok(()) };
        replica.note_change();
        self.0.running.write().remove(&group.key);
        group.shut_down().await;
        replica.set_role(Role::Follower { leader: None, epoch: replica.role().epoch() });
        Ok(())
    }

    pub(super) fn transport(&self) -> &Arc<dyn RaftTransport> {
        &self.0.transport
    }

    pub(super) fn copies(&self) -> &Arc<CatchUpLimits> {
        &self.0.copies
    }

    pub(super) fn sessions(&self) -> &Sessions {
        &self.0.sessions
    }

    pub(super) fn waits(&self) -> &Waits {
        &self.0.waits
    }

    pub(super) fn downgrade(&self) -> WeakGroups {
        WeakGroups(Arc::downgrade(&self.0))
    }

    pub(super) fn config(&self, ticks: bool) -> Arc<Config> {
        Arc::clone(&self.0.configs[usize::from(!ticks)])
    }

    pub(super) fn timing(&self) -> RaftGroupTiming {
        self.0.timing
    }

    /// All running Raft groups.
    pub(super) fn all_running(&self) -> Vec<(ReplicaKey, RunningGroup)> {
        let running = self.0.running.read();
        running.iter().map(|(key, running)| (*key, running.clone())).collect()
    }

    /// Whether a leader has contacted this member while it was not running. If so, a leader exists that could fill a
    /// replacement.
    pub fn is_missed(&self, key: &ReplicaKey, node: NodeId) -> bool {
        self.missed().get(key) == Some(&node)
    }

    pub(super) fn missed(&self) -> MutexGuard<'_, HashMap<ReplicaKey, NodeId>> {
        self.0.missed.lock()
    }

    pub(super) fn group(&self, key: &ReplicaKey) -> Option<RunningGroup> {
        self.0.running.read().get(key).cloned()
    }
}

fn replica_key(replica: &Replica) -> Result<ReplicaKey, RaftGroupError> {
    let identity =
        replica.with_log(crate::log::Log::identity).map_err(|error| RaftGroupError::Storage(error.to_string()))?;
    Ok((identity.topic_id, identity.partition))
}

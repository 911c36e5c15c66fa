//! Starts and stops a broker's Raft groups and holds their shared state. `serve` handles requests from other members.

use std::{
    collections::HashMap,
    sync::{Arc, Weak, atomic::AtomicBool},
    time::Duration,
};

use openraft::Config;
use tidemark_system::{Mutex, MutexGuard, RwLock};

use super::{
    catch_up_limits::CatchUpLimits,
    caught_up::{CatchUpTimes, InSyncCount},
    config::{self, Raft, RaftGroupTiming},
    confirm::{self, Confirmation},
    lease_queue::LeaseQueue,
    peer::Network,
    pending::PendingProposals,
    purge,
    state_machine::MemberStateMachine,
    store::LogStore,
    transfer::IncomingSnapshot,
    transport::RaftTransport,
};
use crate::{
    os::cached::when_cached,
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

/// The running Raft instance of one replica.
pub struct RaftGroup {
    pub(super) node: NodeId,
    pub(super) raft: Raft,
    pub(super) pending: Arc<PendingProposals>,
    pub(super) line: LeaseQueue,
    /// How long this leader may write after a quorum has answered it.
    pub(super) lease: Duration,
    /// The snapshot that is being received, or was received last.
    pub(super) incoming: Mutex<Option<IncomingSnapshot>>,
    pub(super) started: tokio::time::Instant,
    pub(super) caught_up: Mutex<CatchUpTimes>,
    /// Set when openraft's core has stopped on its own or is about to.
    pub(super) ended: AtomicBool,
    /// Whether the local member may vote and acknowledge entries.
    pub(super) trust: Confirmation,
    groups: Weak<Shared>,
    pub(super) in_sync: InSyncCount,
}

impl RaftGroup {
    /// The broker's set of Raft groups, unless it has been dropped.
    pub(super) fn groups(&self) -> Option<RaftGroups> {
        self.groups.upgrade().map(RaftGroups)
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

struct Shared {
    transport: Arc<dyn RaftTransport>,
    config: Arc<Config>,
    timing: RaftGroupTiming,
    copies: Arc<CatchUpLimits>,
    running: RwLock<HashMap<ReplicaKey, RunningGroup>>,
    /// Local members that are not running although a leader has sent them requests.
    missed: Mutex<HashMap<ReplicaKey, NodeId>>,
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
        let config = config::config(timing).map_err(|error| RaftGroupError::Refused(error.to_string()))?;
        let (copies, running, missed) = (Arc::default(), RwLock::default(), Mutex::default());
        Ok(Self(Arc::new(Shared { transport, config, timing, copies, running, missed })))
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
        let (key, group) = self.build(replica).await?;
        replica.group.store(Some(Arc::clone(&group)));
        self.run(key, &group, replica);
        Ok(())
    }

    async fn build(&self, replica: &Arc<Replica>) -> Result<(ReplicaKey, Arc<RaftGroup>), RaftGroupError> {
        let node = replica.read().member.as_ref().map(|member| member.node).ok_or(RaftGroupError::NoMember)?;
        let key = replica_key(replica)?;
        let (transport, copies) = (Arc::clone(&self.0.transport), Arc::clone(&self.0.copies));
        let network = Network { transport, key, own: node, copies };
        let (store, machine) = (LogStore(Arc::clone(replica)), MemberStateMachine(Arc::clone(replica)));
        let raft = Raft::build(node, Arc::clone(&self.0.config), network, store, machine).await;
        let raft = raft.map_err(|error| RaftGroupError::Storage(error.to_string()))?;
        let group = Arc::new(RaftGroup {
            node,
            raft,
            pending: Arc::default(),
            line: LeaseQueue::default(),
            lease: self.0.timing.lease(),
            incoming: Mutex::default(),
            started: tokio::time::Instant::now(),
            caught_up: Mutex::default(),
            ended: AtomicBool::new(false),
            trust: Confirmation::new(!replica.is_unconfirmed()),
            groups: Arc::downgrade(&self.0),
            in_sync: InSyncCount::default(),
        });
        Ok((key, group))
    }

    fn run(&self, key: ReplicaKey, group: &Arc<RaftGroup>, replica: &Arc<Replica>) {
        replica.log_step("the Raft member has started");
        replica.follow_known_leader();
        self.0.running.write().insert(key, (Arc::clone(group), Arc::clone(replica)));
        self.missed().remove(&key);
        confirm::begin(key, group, replica);
        group.raft.run();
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
        let _ = ended.raft.shutdown().await;
        when_cached(|| replica.reopen_member()).await.map_err(|error| storage(&error))?;
        // openraft assumes that everything in the log at startup is durable.
        replica.journal_synced().await.map_err(|error| storage(&error))?;
        let (key, group) = self.build(replica).await?;
        let found = replica.group.compare_and_swap(ended, Some(Arc::clone(&group)));
        if !found.as_ref().is_some_and(|found| Arc::ptr_eq(found, ended)) {
            let _ = group.raft.shutdown().await;
            return Ok(false);
        }
        self.run(key, &group, replica);
        Ok(true)
    }

    /// Stops Raft for a replica and leaves its log unchanged.
    ///
    /// # Errors
    /// Currently never fails. Stopping a group that is not running does nothing.
    pub async fn stop(&self, replica: &Arc<Replica>) -> Result<(), RaftGroupError> {
        let Some(group) = replica.group.swap(None) else { return Ok(()) };
        let key = replica_key(replica);
        if let Ok(key) = key {
            self.0.running.write().remove(&key);
        }
        // The core may have stopped already.
        let _ = group.raft.shutdown().await;
        replica.set_role(Role::Follower { leader: None, epoch: replica.role().epoch() });
        Ok(())
    }

    pub(super) fn transport(&self) -> &dyn RaftTransport {
        &*self.0.transport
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

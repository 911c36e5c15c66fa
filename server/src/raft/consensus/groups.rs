//! All groups of a broker: what they share, and starting, stopping and changing one. Not here: requests of other members
//! (`serve`), proposals.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak, atomic::AtomicBool},
    time::Duration,
};

use openraft::Config;

use super::{
    carrier::Carrier,
    caught_up::{CaughtUp, InSyncCount},
    config::{self, Raft, RaftGroupTiming},
    confirm::{self, Trust},
    copies::Copies,
    line::Line,
    machine::Machine,
    peer::Network,
    pending::Pending,
    purge,
    store::LogStore,
    transfer::Incoming,
};
use crate::raft::{node_id::NodeId, replica::Replica, role::Role, storage::directory::ReplicaKey};

/// Why a group could not be started or changed.
#[derive(Debug, thiserror::Error)]
pub enum RaftGroupError {
    /// The replica is alone, or has no log.
    #[error("the replica is in no group")]
    NoMember,
    /// The group was not started here.
    #[error("the group does not run here")]
    NotRunning,
    /// Another member leads, or none.
    #[error("another member leads the group, or none")]
    NotLeader {
        /// Who leads, if that is known.
        leader: Option<NodeId>,
    },
    /// openraft refused.
    #[error("{0}")]
    Refused(String),
    /// It did not happen in time; it may still happen.
    #[error("not done in time: {0}")]
    Timeout(&'static str),
    /// The log or the journal failed.
    #[error("storage: {0}")]
    Storage(String),
}

/// The running group of one replica.
pub struct RaftGroup {
    pub(super) node: NodeId,
    pub(super) raft: Raft,
    pub(super) pending: Arc<Pending>,
    pub(super) line: Line,
    /// How long this leader may write after a quorum has answered it.
    pub(super) lease: Duration,
    /// The snapshot that another broker sends, or sent last.
    pub(super) incoming: Mutex<Option<Incoming>>,
    pub(super) started: tokio::time::Instant,
    pub(super) caught_up: Mutex<CaughtUp>,
    /// Its core came to an end by itself, or is about to.
    pub(super) ended: AtomicBool,
    /// What it may promise here.
    pub(super) trust: Trust,
    groups: Weak<Shared>,
    pub(super) in_sync: InSyncCount,
}

impl RaftGroup {
    /// The groups that it is one of, while there are any.
    pub(super) fn groups(&self) -> Option<RaftGroups> {
        self.groups.upgrade().map(RaftGroups)
    }

    /// Milliseconds since it runs here.
    pub(super) fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

impl std::fmt::Debug for RaftGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group").field("node", &self.node).finish_non_exhaustive()
    }
}

/// The groups of a broker; clones share them.
#[derive(Clone)]
pub struct RaftGroups(Arc<Shared>);

struct Shared {
    carrier: Arc<dyn Carrier>,
    config: Arc<Config>,
    timing: RaftGroupTiming,
    copies: Arc<Copies>,
    running: RwLock<HashMap<ReplicaKey, Running>>,
    /// Members of this broker that a leader called, and that do not run.
    missed: Mutex<HashMap<ReplicaKey, NodeId>>,
}

/// A group with the replica that it is of.
pub(super) type Running = (Arc<RaftGroup>, Arc<Replica>);

impl std::fmt::Debug for RaftGroups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Groups").finish_non_exhaustive()
    }
}

impl RaftGroups {
    /// Groups whose members talk through `carrier`.
    ///
    /// # Errors
    /// Times that do not go together.
    pub fn new(carrier: Arc<dyn Carrier>, timing: RaftGroupTiming) -> Result<Self, RaftGroupError> {
        let config = config::config(timing).map_err(|error| RaftGroupError::Refused(error.to_string()))?;
        let (copies, running, missed) = (Arc::default(), RwLock::default(), Mutex::default());
        Ok(Self(Arc::new(Shared { carrier, config, timing, copies, running, missed })))
    }

    /// Runs the group of a replica that was recovered or made as a member. It follows until it is elected.
    ///
    /// # Errors
    /// The replica is alone, or its log cannot be read.
    pub async fn start(&self, replica: &Arc<Replica>) -> Result<(), RaftGroupError> {
        let (key, group) = self.build(replica).await?;
        replica.group.store(Some(Arc::clone(&group)));
        self.run(key, &group, replica);
        Ok(())
    }

    async fn build(&self, replica: &Arc<Replica>) -> Result<(ReplicaKey, Arc<RaftGroup>), RaftGroupError> {
        let node = replica.read().member.as_ref().map(|member| member.node).ok_or(RaftGroupError::NoMember)?;
        let key = replica_key(replica)?;
        let (carrier, copies) = (Arc::clone(&self.0.carrier), Arc::clone(&self.0.copies));
        let network = Network { carrier, key, own: node, copies };
        let (store, machine) = (LogStore(Arc::clone(replica)), Machine(Arc::clone(replica)));
        let raft = Raft::build(node, Arc::clone(&self.0.config), network, store, machine).await;
        let raft = raft.map_err(|error| RaftGroupError::Storage(error.to_string()))?;
        let group = Arc::new(RaftGroup {
            node,
            raft,
            pending: Arc::default(),
            line: Line::default(),
            lease: self.0.timing.lease(),
            incoming: Mutex::default(),
            started: tokio::time::Instant::now(),
            caught_up: Mutex::default(),
            ended: AtomicBool::new(false),
            trust: Trust::new(!replica.is_unconfirmed()),
            groups: Arc::downgrade(&self.0),
            in_sync: InSyncCount::default(),
        });
        Ok((key, group))
    }

    fn run(&self, key: ReplicaKey, group: &Arc<RaftGroup>, replica: &Arc<Replica>) {
        replica.follow_known_leader();
        self.running().insert(key, (Arc::clone(group), Arc::clone(replica)));
        self.missed().remove(&key);
        confirm::begin(key, group, replica);
        group.raft.run();
        purge::begin(replica);
    }

    /// Runs a group again whose core has ended. False if somebody stopped it meanwhile. Waits for one sync of the journal.
    ///
    /// # Errors
    /// What ended it has not passed.
    pub(super) async fn restart(&self, ended: &Arc<RaftGroup>, replica: &Arc<Replica>) -> Result<bool, RaftGroupError> {
        let storage = |error: &dyn std::fmt::Display| RaftGroupError::Storage(error.to_string());
        // it has ended; what it has begun must not be written behind what is read now
        let _ = ended.raft.shutdown().await;
        replica.reopen_member().map_err(|error| storage(&error))?;
        // openraft takes all that a log holds at its start for durable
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

    /// Stops the group of a replica; its log stays as it is.
    ///
    /// # Errors
    /// None today: a group that does not run is stopped already.
    pub async fn stop(&self, replica: &Arc<Replica>) -> Result<(), RaftGroupError> {
        let Some(group) = replica.group.swap(None) else { return Ok(()) };
        let key = replica_key(replica);
        if let Ok(key) = key {
            self.running().remove(&key);
        }
        // its core may have ended by itself
        let _ = group.raft.shutdown().await;
        replica.set_role(Role::Follower { leader: None, epoch: replica.role().epoch() });
        Ok(())
    }

    pub(super) fn carrier(&self) -> &dyn Carrier {
        &*self.0.carrier
    }

    pub(super) fn timing(&self) -> RaftGroupTiming {
        self.0.timing
    }

    /// Those that run.
    pub(super) fn all_running(&self) -> Vec<(ReplicaKey, Running)> {
        let running = self.0.running.read().unwrap_or_else(PoisonError::into_inner);
        running.iter().map(|(key, running)| (*key, running.clone())).collect()
    }

    /// Whether a leader has called this member, which does not run here: there is somebody who could fill another in its place.
    pub fn is_missed(&self, key: &ReplicaKey, node: NodeId) -> bool {
        self.missed().get(key) == Some(&node)
    }

    pub(super) fn missed(&self) -> MutexGuard<'_, HashMap<ReplicaKey, NodeId>> {
        self.0.missed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn group(&self, key: &ReplicaKey) -> Option<Running> {
        self.0.running.read().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    fn running(&self) -> std::sync::RwLockWriteGuard<'_, HashMap<ReplicaKey, Running>> {
        self.0.running.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn replica_key(replica: &Replica) -> Result<ReplicaKey, RaftGroupError> {
    let identity =
        replica.look(crate::log::Log::identity).map_err(|error| RaftGroupError::Storage(error.to_string()))?;
    Ok((identity.topic_id, identity.partition))
}

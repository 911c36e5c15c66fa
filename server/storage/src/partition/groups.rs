//! Starts the Raft groups of the local replicas, and stops them before their logs are deleted. One task does this
//! whenever the metadata changes the local replicas. `partitions` decides which replicas there should be.

use std::{sync::Arc, time::Duration};

use super::{partition::Partition, partitions::Partitions, presence::ExpectedReplica};
use crate::{
    metadata::Format,
    raft::{NodeId, RaftGroupError, RaftGroups, ReplicaKey, Role},
};

/// The delay before the start of a Raft group is retried.
const RETRY_EVERY: Duration = Duration::from_secs(5);

impl Partitions {
    /// Lets idle Raft groups rest, once the cluster's level allows that.
    #[doc(hidden)]
    pub fn adopt_level(&self, level: i16) {
        if let Some(groups) =
            self.groups.get().filter(|_| Format::RaftRequest.newest_at(level) >= RaftGroups::HEARTBEAT)
        {
            groups.enable_sessions();
        }
    }

    /// The number of Raft members whose state is in memory, because they were used recently.
    #[doc(hidden)]
    pub fn loaded_members(&self) -> usize {
        self.groups.get().map_or(0, RaftGroups::loaded_count)
    }

    /// Connects the local replicas to those on other brokers. Without this call, every partition has one replica.
    pub fn join_groups(&self, groups: RaftGroups) {
        // This is called once, at startup.
        let _first_wins = self.groups.set(groups);
    }

    pub(super) fn schedule_start(&self, key: ReplicaKey) {
        self.to_start.lock().insert(key);
        self.presence_changed.notify_one();
    }

    /// Keeps starting and stopping Raft groups as the metadata changes.
    pub async fn run_groups(self: Arc<Self>) {
        let Some(groups) = self.groups.get() else { return };
        loop {
            let mut failed = false;
            let to_start = std::mem::take(&mut *self.to_start.lock());
            for partition in
                Vec::from_iter(to_start.into_iter().filter_map(|(topic_id, index)| self.get(topic_id, index)))
            {
                if !partition.start_group(groups).await {
                    failed = true;
                    self.to_start.lock().insert(partition.key());
                }
            }
            groups.accept_sessions();
            let to_delete = self.to_delete.lock().clone();
            for partition in &to_delete {
                self.remove(groups, partition).await;
            }
            if !to_delete.is_empty() {
                // Create the replicas that replace the deleted ones.
                self.make_missing();
            }
            let changed = self.presence_changed.notified();
            if failed {
                // The timer runs only while something has to be retried.
                let _ = tokio::time::timeout(RETRY_EVERY, changed).await;
            } else {
                changed.await;
            }
        }
    }

    /// Starts the Raft group of the metadata log. A single broker's log becomes a group whose only member is `node`.
    ///
    /// # Errors
    /// The log cannot be read or written.
    pub async fn start_metadata_group(&self, node: NodeId) -> Result<(), RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        let replica = &self.metadata_log().replica;
        match replica.role() {
            Role::Solo { .. } => groups.into_group(replica, node).await?,
            _ => groups.start(replica).await?,
        }
        if replica.members().0 == [node]
            && let Err(error) = groups.elect(replica).await
        {
            // There is no other leader to wait for. This member elects itself once its log is confirmed.
            tracing::warn!(%error, "the metadata leader cannot be elected yet");
        }
        Ok(())
    }

    /// Returns whether any local replica is a member of a Raft group.
    pub fn has_members(&self) -> bool {
        self.all().iter().any(|partition| partition.replica.node().is_some())
    }

    /// Converts the metadata log from a Raft group with one member to the log of a single broker.
    ///
    /// # Errors
    /// This broker is not the only member or not the leader, or a disk operation failed.
    pub async fn end_metadata_group(&self) -> Result<(), RaftGroupError> {
        let groups = self.groups.get().ok_or(RaftGroupError::NotRunning)?;
        groups.into_solo(&self.metadata_log().replica).await
    }

    /// Stops all Raft groups. Nothing is written afterwards.
    pub async fn stop_groups(&self) {
        let Some(groups) = self.groups.get() else { return };
        for partition in self.all().iter().chain([self.metadata_log()]) {
            if let Err(error) = groups.stop(&partition.replica).await {
                tracing::warn!(topic_id = %partition.topic_id(), %error, "cannot stop the Raft group");
            }
        }
    }

    async fn remove(&self, groups: &RaftGroups, partition: &Arc<Partition>) {
        if let Err(error) = groups.stop(&partition.replica).await {
            tracing::error!(topic_id = %partition.topic_id(), partition = partition.partition_index(), %error, "cannot stop the Raft group");
        }
        self.finish_deletion(partition);
    }
}

impl Partition {
    /// Starts or converts the replica as the metadata requires. Returns false if that must be retried.
    async fn start_group(&self, groups: &RaftGroups) -> bool {
        let presence = self.presence();
        let done = match (&*presence, self.role()) {
            (ExpectedReplica::Solo, Role::Leader { .. }) => groups.into_solo(&self.replica).await,
            // The replica must become the leader before it can be converted.
            (ExpectedReplica::Solo, Role::Follower { .. }) if self.replica.has_group() => return false,
            (ExpectedReplica::Member { node, .. }, Role::Solo { .. }) => groups.into_group(&self.replica, *node).await,
            (_, Role::Solo { .. }) => return true,
            // A replica whose log cannot be read will be replaced.
            _ if self.replica.has_group() || self.replica.has_failed() => return true,
            _ => groups.start(&self.replica).await,
        };
        let (topic_id, partition) = (self.topic_id(), self.partition_index());
        if let Err(error) = done {
            tracing::error!(%topic_id, partition, %error, "cannot start or convert the Raft group");
            return false;
        }
        if let Some(leads_first) = presence.leads_first() {
            groups.elect_first(&self.replica, leads_first);
        }
        // A Raft group of one is started first, and converted once it has elected its member.
        *presence != ExpectedReplica::Solo || matches!(self.role(), Role::Solo { .. })
    }
}

impl Partitions {
    /// Returns the Raft groups of a broker that is part of a cluster.
    #[doc(hidden)]
    pub fn raft_groups(&self) -> Option<&RaftGroups> {
        self.groups.get()
    }

    /// Returns the number that distinguishes this start of the broker from its others.
    #[doc(hidden)]
    pub fn boot_epoch(&self) -> i32 {
        self.storage.boot_epoch()
    }
}

//! Waits until more than a majority of voters have an entry, for topics whose `min.insync.replicas` exceeds the
//! majority.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;

use super::{config::Raft, groups::RaftGroups};
use crate::raft::{replica::Replica, role::Role};

/// The polling interval. No event signals that a follower has dropped out of sync.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Why an entry is not known to be on enough replicas. The entry is committed regardless.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReplicationWaitError {
    /// This member is no longer the leader.
    #[error("the leadership was lost")]
    NotLeader,
    /// Too few replicas are in sync.
    #[error("{in_sync} replicas are in sync, but {needed} are required")]
    TooFew {
        /// The number of in-sync replicas.
        in_sync: usize,
        /// The required number.
        needed: usize,
    },
}

impl RaftGroups {
    /// The number of voters that were caught up within `within_ms`, or 0 if this member is not the leader. A cached
    /// count is used if it is recent enough to compare with `needed`.
    pub fn in_sync_count(&self, replica: &Replica, within_ms: u64, needed: usize) -> usize {
        let (Some(group), Role::Leader { epoch }) = (replica.group.load_full(), replica.role()) else { return 0 };
        let known = group.in_sync.for_need((epoch, group.now_ms()), needed);
        known.unwrap_or_else(|| self.in_sync(replica, within_ms).map_or(0, |in_sync| in_sync.len()))
    }

    /// Waits until the required number of voters have the entry at this index.
    ///
    /// # Errors
    /// Fails if the leadership is lost or too few voters are in sync.
    pub async fn spread(
        &self,
        replica: &Replica,
        index: u64,
        (within_ms, needed): (u64, usize),
    ) -> Result<(), ReplicationWaitError> {
        let group = replica.group.load_full().ok_or(ReplicationWaitError::NotLeader)?;
        let raft = group.raft().await.map_err(|_| ReplicationWaitError::NotLeader)?;
        let mut moved = raft.data_metrics();
        // An instance that was just loaded reports nothing before that.
        group.await_lease(&raft).await;
        loop {
            if holders(&raft, index).ok_or(ReplicationWaitError::NotLeader)? >= needed {
                return Ok(());
            }
            let in_sync = self.in_sync_count(replica, within_ms, needed);
            if in_sync < needed {
                return Err(ReplicationWaitError::TooFew { in_sync, needed });
            }
            // Use a timeout, because a Raft group that stops sends no notification.
            let _ = tokio::time::timeout(POLL_INTERVAL, moved.changed()).await;
        }
    }
}

/// The number of voters that the leader knows to have the entry.
fn holders(raft: &Raft, index: u64) -> Option<usize> {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let metrics = raft.data_metrics();
    let known = metrics.borrow_watched();
    let matched = known.replication.as_ref()?;
    let has = |node| matched.get(&node).is_some_and(|matched| matched.as_ref().is_some_and(|last| last.index >= index));
    Some(members.voter_ids().filter(|node| has(*node)).count())
}

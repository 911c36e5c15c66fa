//! The role of a replica in its partition. For a Raft member, openraft determines it.

use super::node_id::NodeId;

/// A replica's role and leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The only replica, which is always the leader.
    Solo {
        /// The leader epoch of new batches.
        epoch: i32,
    },
    /// The leader of a Raft group.
    Leader {
        /// The leader epoch of new batches, which is the Raft term.
        epoch: i32,
    },
    /// A follower, or a member that is waiting for an election.
    Follower {
        /// The current leader, if known.
        leader: Option<NodeId>,
        /// The latest known epoch.
        epoch: i32,
    },
}

impl Role {
    /// The leader epoch.
    pub fn epoch(self) -> i32 {
        match self {
            Self::Solo { epoch } | Self::Leader { epoch } | Self::Follower { epoch, .. } => epoch,
        }
    }

    /// Whether the replica accepts writes.
    pub fn leads(self) -> bool {
        matches!(self, Self::Solo { .. } | Self::Leader { .. })
    }
}

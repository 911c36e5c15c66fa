//! The id of a Raft member, which consists of a broker id and an incarnation.

use std::fmt;

use crate::metadata::Replica;

/// Identifies a member of a Raft group. A replica that has lost acknowledged data returns with a new incarnation, as a
/// new member without earlier votes or acknowledgements.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NodeId(u64);

impl NodeId {
    /// The placeholder for a member whose id was lost. No broker has this id.
    pub const UNKNOWN: Self = Self(u64::MAX);

    /// The replica's `incarnation` on `broker`.
    pub const fn new(broker: i32, incarnation: u32) -> Self {
        Self((broker as u32 as u64) << 32 | incarnation as u64)
    }

    /// The broker that hosts the member.
    pub fn broker(self) -> i32 {
        (self.0 >> 32) as i32
    }

    /// Distinguishes the successive replicas of a partition on one broker.
    pub fn incarnation(self) -> u32 {
        self.0 as u32
    }

    /// The id packed into one integer.
    pub fn as_u64(self) -> u64 {
        self.0
    }
}

impl From<Replica> for NodeId {
    fn from(replica: Replica) -> Self {
        Self::new(replica.broker_id, replica.incarnation)
    }
}

impl From<NodeId> for Replica {
    fn from(node: NodeId) -> Self {
        Self::new(node.broker(), node.incarnation())
    }
}

impl From<u64> for NodeId {
    fn from(number: u64) -> Self {
        Self(number)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.broker(), self.incarnation())
    }
}

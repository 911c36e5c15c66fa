//! Derives from the metadata which replica of a partition this broker must have. `partitions` creates it.

use crate::{
    metadata::PartitionInfo,
    raft::{NodeId, Replica},
};

/// The replica that a broker must have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ExpectedReplica {
    /// No replica.
    Absent,
    /// The only replica.
    Solo,
    /// A member of the partition's Raft group.
    Member {
        /// The member's id.
        node: NodeId,
        /// How its log is created if it does not exist.
        begin: LogOrigin,
    },
}

/// How a member's log is created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LogOrigin {
    /// As part of a new Raft group with these voters. The first of them is the initial leader.
    Voters(Vec<NodeId>),
    /// Empty; the leader of the Raft group fills it.
    Filled,
    /// From the log of the partition's only replica.
    Converted,
    /// The log is not created, because the member is leaving the Raft group.
    Never,
}

impl ExpectedReplica {
    /// Returns the replica that a broker must have of a partition.
    pub fn of(info: &PartitionInfo, broker_id: i32) -> Self {
        let Some(own) = info.replica_on(broker_id) else { return Self::Absent };
        if info.target.is_none() && info.replicas.len() == 1 {
            return Self::Solo;
        }
        let begin = if info.replicas == [own] {
            // This applies even if the replica is to leave, because only it can fill the new ones.
            LogOrigin::Converted
        } else if info.wanted_on(broker_id).is_none() {
            LogOrigin::Never
        } else if info.leader_epoch < 0 && info.target.is_none() && info.replicas.contains(&own) {
            let mut voters: Vec<NodeId> = info.replicas.iter().copied().map(NodeId::from).collect();
            // `false` sorts first, which puts the leader at the front.
            voters.sort_by_key(|voter| voter.broker() != info.leader);
            LogOrigin::Voters(voters)
        } else {
            // Once there is a leader, the current members may differ from the initial voters.
            LogOrigin::Filled
        };
        Self::Member { node: own.into(), begin }
    }

    /// Returns whether the replica on disk is the one that the metadata expects.
    pub fn fits(&self, replica: &Replica) -> bool {
        match self {
            Self::Absent => false,
            Self::Solo => replica.node().is_none(),
            Self::Member { node, .. } => replica.node() == Some(*node) || replica.has_lost_node_id(),
        }
    }

    /// For a member of a new Raft group, returns whether it is the initial leader.
    pub fn leads_first(&self) -> Option<bool> {
        match self {
            Self::Member { node, begin: LogOrigin::Voters(voters) } => Some(voters.first() == Some(node)),
            _ => None,
        }
    }

    /// Returns whether the replica can be converted and keep its log: from a single replica to a member, or back.
    pub fn follows(&self, replica: &Replica) -> bool {
        matches!(
            (self, replica.node()),
            (Self::Member { begin: LogOrigin::Converted, .. }, None) | (Self::Solo, Some(_))
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{self, first_replicas};

    fn member(id: i32, incarnation: u32, begin: LogOrigin) -> ExpectedReplica {
        ExpectedReplica::Member { node: NodeId::new(id, incarnation), begin }
    }

    #[test]
    fn only_multiple_replicas_form_a_raft_group() {
        let mut solo = PartitionInfo::new(first_replicas(&[1]));
        assert_eq!(
            (ExpectedReplica::of(&solo, 1), ExpectedReplica::of(&solo, 2)),
            (ExpectedReplica::Solo, ExpectedReplica::Absent)
        );
        solo.target = Some(vec![metadata::Replica::new(1, 0), metadata::Replica::new(2, 1)]);
        assert_eq!(
            ExpectedReplica::of(&solo, 1),
            member(1, 0, LogOrigin::Converted),
            "the log becomes that of a Raft group"
        );
        assert_eq!(ExpectedReplica::of(&solo, 2), member(2, 1, LogOrigin::Filled));
        solo.target = Some(vec![metadata::Replica::new(2, 1)]);
        assert_eq!(
            ExpectedReplica::of(&solo, 1),
            member(1, 0, LogOrigin::Converted),
            "a move goes through a Raft group"
        );
        assert_eq!(ExpectedReplica::of(&solo, 2), member(2, 1, LogOrigin::Filled));
        let mut group = PartitionInfo::new(first_replicas(&[1, 2, 3]));
        let voters = [1, 2, 3].map(|id| NodeId::new(id, 0)).to_vec();
        assert_eq!(ExpectedReplica::of(&group, 2), member(2, 0, LogOrigin::Voters(voters)));
        assert_eq!([1, 2].map(|id| ExpectedReplica::of(&group, id).leads_first()), [Some(true), Some(false)]);
        group.leader = 2;
        assert_eq!([1, 2].map(|id| ExpectedReplica::of(&group, id).leads_first()), [Some(false), Some(true)]);
        group.leader_epoch = 4;
        assert_eq!(
            ExpectedReplica::of(&group, 2),
            member(2, 0, LogOrigin::Filled),
            "the leader fills a replica that is added later"
        );
        group.target = Some(vec![metadata::Replica::new(1, 0), metadata::Replica::new(4, 1)]);
        assert_eq!(ExpectedReplica::of(&group, 4), member(4, 1, LogOrigin::Filled));
        assert_eq!(
            ExpectedReplica::of(&group, 2),
            member(2, 0, LogOrigin::Never),
            "an existing replica stays until its removal is complete"
        );
    }
}

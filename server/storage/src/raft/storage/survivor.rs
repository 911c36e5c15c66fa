//! Offline operations for recovering a cluster that has lost its majority: inspecting logs and making them sole voters.
//!
//! `node::recover` chooses the surviving logs.

use std::sync::Arc;

use super::{
    directory::{ReplicaKey, Storage},
    replica_list::Entry,
};
use crate::raft::{
    consensus,
    error::{ReplicaError, StorageError},
    node_id::NodeId,
    replica::{Durability, Replica},
};

/// The state of one replica on disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReplicaSummary {
    /// The Raft node id, or `None` for a solo replica.
    pub node: Option<NodeId>,
    /// The leader epoch and Raft index of the last frame, or `None` for an empty log.
    pub last: Option<(i32, u64)>,
    /// The first offset in the log.
    pub log_start_offset: i64,
    /// The offset that follows the last record.
    pub log_end_offset: i64,
    /// The last known high watermark. If it exceeds the log end offset, this replica has lost records.
    pub high_watermark: i64,
    /// The latest known term.
    pub epoch: i32,
    /// The voter sets of the latest membership. During a change there are two, and each needs its own majority.
    pub voters: Vec<Vec<NodeId>>,
    /// The number of quarantined offset ranges.
    pub damages: usize,
    /// The member may have lost votes or acknowledged entries, and must not vote under this id again.
    pub given_up: bool,
    /// The reason why the log is unusable, if it is.
    pub failure: Option<String>,
}

/// A log that becomes its group's only voter.
#[derive(Debug, Clone)]
pub struct SoleVoter {
    /// The partition.
    pub key: ReplicaKey,
    /// The member's node id from now on.
    pub node: NodeId,
    /// The new epoch, which must exceed every epoch known to any member.
    pub epoch: i32,
    /// A batch to append after the new membership and to commit with the rest of the log.
    pub batch: Option<Vec<u8>>,
}

impl Storage {
    /// The state of every replica in this directory.
    pub fn remains(&self) -> Vec<(ReplicaKey, ReplicaSummary)> {
        self.list().by_id.values().map(|entry| (entry.key, remains(entry))).collect()
    }

    /// Records that cluster recovery number `recovery` has begun. No broker can start on the directory until it has
    /// ended.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn begin_recovery(&self, recovery: u32) -> Result<(), StorageError> {
        self.rewrite_properties(|properties| properties.recovering = Some(recovery))
    }

    /// Records that cluster recovery number `recovery` has ended. `survivor` is the directory with the surviving
    /// metadata, and `incarnation` is that of the local metadata replica from now on.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn end_recovery(&self, recovery: u32, survivor: (i32, String), incarnation: u32) -> Result<(), StorageError> {
        self.sync()?;
        self.rewrite_properties(|properties| {
            (properties.recovery, properties.recovering) = (recovery, None);
            (properties.quorum, properties.incarnation) = (vec![survivor], incarnation);
        })
    }

    /// Makes each log the only voter of its Raft group, so that all its entries will be committed. The change is
    /// durable on return. If it is interrupted, each log has either its old or its new state, and the call can be
    /// repeated.
    ///
    /// # Errors
    /// Fails if a member does not exist, or on an I/O error.
    pub fn make_sole(&self, logs: &[SoleVoter]) -> Result<(), StorageError> {
        let found = |log: &SoleVoter| {
            let list = self.list();
            list.by_id.values().find(|entry| entry.key == log.key).map(|entry| entry.replica.clone())
        };
        let refused =
            |cause: ReplicaError| StorageError::Io { path: self.dir().into(), cause: std::io::Error::other(cause) };
        let logs = logs.iter().map(|log| Ok((log, found(log).ok_or(ReplicaError::Deleted)?)));
        let logs: Vec<(&SoleVoter, Arc<Replica>)> = logs.collect::<Result<_, ReplicaError>>().map_err(refused)?;
        for (log, replica) in logs.iter().filter(|(log, replica)| replica.node() != Some(log.node)) {
            replica.forget_group();
            // The journal is synced below, so the receiver is not needed.
            drop(replica.join(log.node).map_err(refused)?);
        }
        // Write the votes first, because a frame is invalid without a vote in its epoch.
        for (log, replica) in &logs {
            if replica.durability() == Durability::WriteCaching {
                replica.flush().map_err(refused)?;
            }
            // One sync covers all votes.
            drop(StorageError::at(self.dir(), consensus::vote_for_itself(replica, log.epoch))?);
        }
        self.sync()?;
        for (log, replica) in &logs {
            StorageError::at(self.dir(), consensus::append_sole(replica, log.epoch, log.batch.as_deref()))?;
            if replica.durability() == Durability::WriteCaching {
                replica.flush().map_err(refused)?;
            }
        }
        self.sync()
    }
}

fn remains(entry: &Entry) -> ReplicaSummary {
    let (replica, kept) = (&entry.replica, entry.last.member.as_ref().map(|member| &member.kept));
    let node = replica.node();
    let known = kept.and_then(|kept| kept.committed).map_or(0, |(_, _, offset)| offset);
    let (high_watermark, voters) = (replica.high_watermark().max(known), consensus::voters(replica));
    let summary = replica.with_log(|log| {
        let last = log.next_index().checked_sub(1).map(|index| (log.last_leader_epoch(), index));
        ReplicaSummary {
            node,
            last: last.filter(|(epoch, _)| *epoch >= 0),
            log_start_offset: log.log_start_offset(),
            log_end_offset: log.log_end_offset(),
            high_watermark,
            epoch: replica.leader_epoch().max(log.last_leader_epoch()),
            voters,
            damages: log.quarantined().len(),
            given_up: kept.is_some_and(|kept| kept.given_up),
            failure: None,
        }
    });
    summary.unwrap_or_else(|failure| {
        let (epoch, failure) = (replica.leader_epoch(), Some(failure.to_string()));
        ReplicaSummary { node, high_watermark: known, epoch, failure, ..ReplicaSummary::default() }
    })
}

//! The list of a data directory's replicas, which recovery fills and each checkpoint stores.

use std::{collections::BTreeMap, sync::Arc};

use uuid::Uuid;

use super::{
    captured_state::CapturedState,
    directory::{ReplicaKey, Shared},
    recovery::RecoveredReplica,
};
use crate::{
    journal::ReplicaId,
    raft::{
        consensus::{RaftMember, RecoveredMember},
        node_id::NodeId,
        replica::{Durability, Replica, State},
        role::Role,
    },
};

/// Every journaled replica, and the id that the next one gets.
#[derive(Debug, Default)]
pub(in crate::raft) struct Replicas {
    pub by_id: BTreeMap<ReplicaId, Entry>,
    pub next_id: u64,
    /// A directory was created since the last checkpoint, and its entry is not synced yet.
    pub unsynced_names: bool,
    /// The topics of directories that lost their replica before a checkpoint had synced their `partition.metadata`.
    pub former_topics: BTreeMap<String, Uuid>,
}

/// A replica with its checkpoint state.
#[derive(Debug, Clone)]
pub(in crate::raft) struct Entry {
    pub key: ReplicaKey,
    pub dir: String,
    pub replica: Arc<Replica>,
    /// The state in the last checkpoint. It is reused if the log cannot be captured.
    pub last: CapturedState,
    /// The log could not be opened, and the journal has records for it.
    pub lacks_records: bool,
}

impl Replicas {
    pub(super) fn recovered(
        found: BTreeMap<ReplicaId, RecoveredReplica>,
        former_topics: BTreeMap<String, Uuid>,
        (next_id, boot_epoch): (u64, i32),
        shared: &Arc<Shared>,
    ) -> Self {
        let mut replicas = Self { by_id: BTreeMap::new(), next_id, unsynced_names: true, former_topics };
        for (id, mut found) in found {
            let durability = if found.last.unjournaled { Durability::WriteCaching } else { Durability::Journaled };
            if let State::Open(log) = &mut found.state {
                log.keep_from(
                    found.last.kept_from().min(found.synced.map_or(i64::MAX, |synced| synced.end.segment_base_offset)),
                );
            }
            let held = held(found.state, found.last.member.as_ref());
            let replica = Replica::new(id, boot_epoch, shared.clone(), held, durability);
            if let Some(member) = found.last.member.as_ref().filter(|_| replica.has_failed()) {
                // The replica is still a member, although its log is unreadable.
                replica.set_role(Role::Follower { leader: None, epoch: member.epoch() });
                if NodeId::from(member.kept.node) != NodeId::UNKNOWN {
                    replica.set_unreadable_member(NodeId::from(member.kept.node));
                }
            }
            let RecoveredReplica { key, dir, last, lacks_records, .. } = found;
            replicas.by_id.insert(id, Entry { key, dir, replica, last, lacks_records });
        }
        replicas
    }

    pub fn take_id(&mut self) -> ReplicaId {
        self.next_id += 1;
        ReplicaId(self.next_id - 1)
    }
}

/// Opens the Raft state for a log. If the log cannot be read for that, the replica gets no Raft state.
pub(super) fn held(state: State, member: Option<&RecoveredMember>) -> (State, Option<Box<RaftMember>>) {
    let opened = match (&state, member) {
        (State::Open(log), Some(member)) => RaftMember::open(member, log),
        _ => return (state, None),
    };
    match opened {
        Ok(member) => (state, Some(Box::new(member))),
        Err(error) => (State::Failed(error.to_string().into()), None),
    }
}

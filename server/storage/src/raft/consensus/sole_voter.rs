//! The writes that make a member the only voter while its Raft group is stopped.
//!
//! The callers, `last_voter` and `node::recover`, decide whether that is safe and sync the writes.

use std::{io, sync::Arc};

use bytes::Bytes;
use openraft::entry::RaftEntry;
use tidemark_record::BatchHeader;

use super::{
    config::Vote,
    convert::SyncReceiver,
    entry::{Effect, Entry, Frame, Payload},
    member::log_id,
    membership::of_voters,
};
use crate::raft::{node_id::NodeId, replica::Replica};

/// The voter sets of the latest membership. During a change there are two, and each needs its own majority.
pub fn voters(replica: &Replica) -> Vec<Vec<NodeId>> {
    let held = replica.read();
    let members = held.member.as_ref().and_then(|member| member.newest_members());
    let configs = members.map(|members| members.get_joint_config().clone()).unwrap_or_default();
    configs.into_iter().map(|config| config.into_iter().collect()).collect()
}

/// Writes the member's vote for itself in a new term. The receiver is notified when the vote is durable.
pub fn vote_for_itself(replica: &Replica, epoch: i32) -> io::Result<SyncReceiver> {
    if let Some(member) = replica.write().member.as_mut().filter(|member| member.unconfirmed) {
        tracing::warn!(
            replica = replica.id.0,
            "the journal has a torn tail, and no other member is left to confirm this log"
        );
        member.unconfirmed = false;
    }
    replica.write_vote(&Vote::new(term(epoch)?, node_of(replica)?))
}

/// Appends the membership that makes this member the only voter, followed by an optional batch.
pub fn append_sole(replica: &Arc<Replica>, epoch: i32, batch: Option<&[u8]>) -> io::Result<()> {
    let (index, end) = replica.with_log(|log| (log.next_index(), log.log_end_offset())).map_err(io::Error::other)?;
    let members = Payload::Membership(of_voters(&[node_of(replica)?]));
    let mut entries = vec![Entry::new(log_id(epoch, index), members)];
    if let Some(batch) = batch {
        let header = BatchHeader::parse(batch).map_err(io::Error::other)?;
        let mut bytes = batch.to_vec();
        // Set the base offset and epoch as a leader would. The checksum does not cover them.
        bytes[0..8].copy_from_slice(&end.to_be_bytes());
        bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
        let next_offset = end + i64::from(header.last_offset_delta) + 1;
        let frame = Frame {
            size: bytes.len(),
            bytes: Bytes::from(bytes),
            next_offset,
            effect: Effect::Batch,
            ..Frame::default()
        };
        entries.push(Entry::new(log_id(epoch, index + 1), Payload::Frame(frame)));
    }
    replica.append_entries(entries, Box::new(|_| ()))
}

fn node_of(replica: &Replica) -> io::Result<NodeId> {
    replica.node().ok_or_else(|| io::Error::other("the replica is not a member of a Raft group"))
}

fn term(epoch: i32) -> io::Result<u64> {
    u64::try_from(epoch).map_err(io::Error::other)
}

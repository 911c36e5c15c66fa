//! The replication progress of each member in offsets and time, as seen by the leader. `status` reports Raft indexes.

use super::groups::{RaftGroupError, RaftGroups};
use crate::{
    os::cached::if_cached,
    raft::{node_id::NodeId, replica::Replica},
};

/// The progress of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberProgress {
    /// The member's id.
    pub node: NodeId,
    /// Whether the member is a voter and was recently caught up.
    pub in_sync: bool,
    /// The member's log end offset, if known.
    pub log_end_offset: Option<i64>,
    /// Milliseconds since the member last had all committed entries, or `None` if it never had.
    pub caught_up_ms: Option<u64>,
    /// Milliseconds since the member last responded, or `None` if it never did.
    pub contact_ms: Option<u64>,
}

impl RaftGroups {
    /// The progress of all members, including the leader.
    ///
    /// # Errors
    /// Fails if this member is not the leader.
    pub fn member_progress(&self, replica: &Replica, within_ms: u64) -> Result<Vec<MemberProgress>, RaftGroupError> {
        let (status, in_sync) = self.status_and_in_sync(replica, within_ms)?;
        let group = replica.group.load_full().ok_or(RaftGroupError::NotRunning)?;
        let caught_up = group.caught_up.lock();
        let ends = |matched: Option<u64>| {
            let offset = |log: &crate::log::Log| match matched {
                Some(index) if index + 1 >= log.next_index() => Some(log.log_end_offset()),
                Some(index) => if_cached(|| log.header_at(index))?.ok()?.map(|header| header.next_offset()),
                None => None,
            };
            replica.with_log(offset).ok().flatten()
        };
        let of = |node: &NodeId| {
            let known = status.followers.iter().find(|follower| follower.node == *node);
            let (log_end_offset, caught_up_ms, contact_ms) = match *node == status.node {
                true => (Some(status.log_end_offset), Some(0), Some(0)),
                false => (
                    ends(known.and_then(|one| one.matched_index)),
                    caught_up.age_ms(*node, group.now_ms()),
                    known.and_then(|one| one.last_contact_ms),
                ),
            };
            MemberProgress { node: *node, in_sync: in_sync.contains(node), log_end_offset, caught_up_ms, contact_ms }
        };
        Ok(status.voters.iter().chain(&status.learners).map(of).collect())
    }
}

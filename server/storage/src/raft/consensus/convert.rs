//! Converts a solo replica into a Raft member and back, without rewriting its log. `status` adds further members.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use tokio::sync::oneshot;

use super::{
    groups::{RaftGroupError, RaftGroups},
    member::{RaftMember, RecoveredMember},
    membership,
};
use crate::{
    journal::{Completion, JournalFailure, Record},
    log::InternalKind,
    os::blocking::off_runtime,
    raft::{
        commit::VisibleData,
        error::ReplicaError,
        manifest::commit_all_commands,
        node_id::NodeId,
        replica::{Durability, LockedState, Replica},
        role::Role,
    },
};

pub(super) type SyncReceiver = oneshot::Receiver<Result<(), JournalFailure>>;

impl RaftGroups {
    /// Makes a solo replica the only voter of a new Raft group and starts the group. Committed records stay committed,
    /// and nothing is copied.
    ///
    /// # Errors
    /// Fails if the replica is already a member or is volatile, or if its log or the journal has failed.
    pub async fn into_group(&self, replica: &Arc<Replica>, node: NodeId) -> Result<(), RaftGroupError> {
        let durable = off_runtime(|| replica.after_flush(|| replica.join(node)))
            .map_err(|error| RaftGroupError::Storage(error.to_string()))?;
        written(durable).await?;
        self.start(replica).await
    }

    /// Turns the only voter of a Raft group into a solo replica.
    ///
    /// # Errors
    /// Fails if the replica is not the leader, if other members exist, or if its log or the journal has failed.
    pub async fn into_solo(&self, replica: &Arc<Replica>) -> Result<(), RaftGroupError> {
        let Role::Leader { .. } = replica.role() else { return Err(RaftGroupError::NotLeader { leader: None }) };
        if !replica.read().member.as_deref().is_some_and(is_alone) {
            return Err(RaftGroupError::Refused("the Raft group has other members".to_owned()));
        }
        self.stop(replica).await?;
        replica.bypass_ended().await.map_err(|error| RaftGroupError::Storage(error.to_string()))?;
        let (durable, epoch) = replica.leave().map_err(|error| RaftGroupError::Storage(error.to_string()))?;
        written(durable).await?;
        replica.become_solo(epoch);
        Ok(())
    }
}

pub(super) async fn written(durable: SyncReceiver) -> Result<(), RaftGroupError> {
    let storage = |error: &dyn std::fmt::Display| RaftGroupError::Storage(error.to_string());
    durable.await.map_err(|error| storage(&error))?.map_err(|error| storage(&error))
}

/// Whether the Raft group has no other member.
fn is_alone(member: &RaftMember) -> bool {
    member.newest_members().is_some_and(|members| members.nodes().all(|(node, _)| *node == member.node))
}

/// Returns a journal callback and the receiver of its result.
pub(super) fn sync_callback() -> (Completion, SyncReceiver) {
    let (sender, receiver) = oneshot::channel();
    // The receiver may have been dropped.
    (Box::new(move |result| drop(sender.send(result))), receiver)
}

impl Replica {
    /// Waits until the frames that bypass the journal are durable. The caller must append none meanwhile.
    pub(in crate::raft) async fn bypass_ended(&self) -> io::Result<()> {
        let (on_synced, synced) = sync_callback();
        let is_held_back = self.write().bypass.hold_back(on_synced).is_none();
        if is_held_back { written(synced).await.map_err(io::Error::other) } else { Ok(()) }
    }

    /// Waits until everything written to the journal or past it is durable.
    pub(in crate::raft) async fn journal_synced(&self) -> io::Result<()> {
        self.bypass_ended().await?;
        let (on_synced, synced) = sync_callback();
        self.shared.journal.when_synced(on_synced).map_err(io::Error::other)?;
        written(synced).await.map_err(io::Error::other)
    }

    /// Joins a Raft group of one. Writes the membership frame first, and then one journal record with the node id and a
    /// vote in a term above all solo epochs.
    pub(in crate::raft) fn join(&self, node: NodeId) -> Result<SyncReceiver, ReplicaError> {
        let Role::Solo { epoch } = self.role() else { return Err(self.not_leader()) };
        if self.durability() == Durability::Volatile {
            return Err(ReplicaError::Storage("a log in memory cannot be replicated".to_owned()));
        }
        let (completion, durable) = sync_callback();
        // A sync that is already running must not count the new frame as synced.
        let syncing = self.syncing.lock();
        self.with_appends_paused(|| self.end_bypass(&syncing))?;
        let mut held = self.write();
        let joined = self.join_locked(&mut held, node, epoch, completion);
        if let Err(reason) = joined {
            return Err(self.fail(&mut held.state, &reason));
        }
        drop(held);
        self.set_role(Role::Follower { leader: None, epoch: epoch.saturating_add(1) });
        Ok(durable)
    }

    /// Treats the replica as solo in this process only. The state on disk is unchanged until [`Self::join`].
    pub(in crate::raft) fn forget_group(&self) {
        let mut held = self.write();
        let last = held.state.log().map_or(0, crate::log::Log::last_leader_epoch);
        let epoch = held.member.take().map_or(0, |member| member.epoch()).max(last);
        drop(held);
        self.set_role(Role::Solo { epoch });
    }

    fn join_locked(
        &self,
        held: &mut LockedState,
        node: NodeId,
        epoch: i32,
        on_synced: Completion,
    ) -> Result<(), String> {
        let log = held.state.log_mut().map_err(|error| error.to_string())?;
        commit_all_commands(log);
        let (index, shared) = (log.next_index(), &self.shared);
        let committed = index.checked_sub(1).map(|last| (last, log.last_leader_epoch(), log.log_end_offset()));
        let words = membership::encode(&membership::of_voters(&[node]));
        let frame = log.internal_frame(InternalKind::Membership, &words, epoch);
        let appended =
            log.append_internal(InternalKind::Membership, &words, epoch).map_err(|error| error.to_string())?;
        if self.durability() == Durability::Journaled {
            let parts = [IoSlice::new(&frame)];
            let entry = self.record_of(&appended, &parts);
            shared.write_record(&entry, None).map_err(|error| error.to_string())?;
        } else {
            log.capture().and_then(|capture| capture.sync()).map_err(|error| error.to_string())?;
        }
        // The replica is a member from this record on, and its membership frame is already written.
        let term = u64::try_from(epoch).unwrap_or(0) + 1;
        let join = Record::Join { replica: self.id, node: Some(node.as_u64()), term, committed };
        shared.write_record(&join, Some(on_synced)).map_err(|error| error.to_string())?;
        let mut joined = RecoveredMember::joined(node, term, committed);
        joined.note_frame(index, epoch, &frame);
        held.member = Some(Box::new(RaftMember::open(&joined, log).map_err(|error| error.to_string())?));
        Ok(())
    }

    /// Leaves a Raft group that has no other member, and returns the new solo epoch.
    fn leave(&self) -> Result<(SyncReceiver, i32), ReplicaError> {
        let (completion, durable) = sync_callback();
        let mut held = self.write();
        let LockedState { state, member, .. } = &mut *held;
        let log = state.log_mut()?;
        let Some(member) = member.as_deref() else { return Err(ReplicaError::Deleted) };
        if !is_alone(member) {
            return Err(self.not_leader());
        }
        let epoch = log.last_leader_epoch().max(member.epoch()).saturating_add(1);
        log.begin_epoch(epoch);
        let record = Record::Join { replica: self.id, node: None, term: 0, committed: None };
        match self.shared.write_record(&record, Some(completion)) {
            Ok(_) => Ok((durable, epoch)),
            Err(error) => Err(self.fail(state, &error.to_string())),
        }
    }

    /// Switches to the solo role. The whole log is durable at this point and therefore committed.
    fn become_solo(&self, epoch: i32) {
        let mut held = self.write();
        held.member = None;
        held.state.log_mut().into_iter().for_each(commit_all_commands);
        let end = held.state.log().map_or(0, crate::log::Log::log_end_offset);
        drop(held);
        self.set_role(Role::Solo { epoch });
        self.commit(end, VisibleData::default());
    }
}

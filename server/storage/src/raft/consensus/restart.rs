//! Restarts a Raft member that stopped because the disk was full or file descriptors ran out.
//!
//! Once the shortage is over, the member resumes from its log and the journal, as it would at startup. A member whose
//! log is unreadable or has diverged is given up and replaced instead. Failed writes and syncs stop the whole broker.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tidemark_record::BatchHeader;

use super::{groups::RaftGroup, member::RaftMember};
use crate::{
    log::{IndexedFrame, LogError},
    os::disk::is_shortage,
    raft::{
        error::ReplicaError,
        replica::{LockedState, Replica, State},
        role::Role,
    },
    tasks::{self, TaskKind},
};

/// The delay before the first retry. It doubles with each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How long openraft's core may take to stop after an error.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

impl Replica {
    /// Handles a storage error, after which openraft stops the Raft group. The member steps down and is restarted
    /// later, unless it was given up or the broker is stopping. If the group was stopped deliberately in the meantime,
    /// the role is left to the caller that stopped it.
    pub(super) fn group_ends(self: &Arc<Self>, error: &io::Error) {
        let Some(group) = self.group.load_full() else { return };
        {
            // Hold the lock, because a replica that has left its Raft group is solo and must not become a follower
            // again.
            let held = self.read();
            if held.member.is_none() {
                return;
            }
            self.set_role(Role::Follower { leader: None, epoch: self.role().epoch() });
        }
        if group.ended.swap(true, Ordering::AcqRel) {
            return;
        }
        self.note_change();
        group.stir();
        if self.has_failed() {
            tracing::error!(replica = self.id.0, %error, "the local Raft member has stopped; other members are not affected");
            return;
        }
        self.revive(group, error.to_string());
    }

    /// Restarts a Raft group that has stopped or is about to.
    pub(super) fn revive(self: &Arc<Self>, ended: Arc<RaftGroup>, cause: String) {
        tasks::spawn(TaskKind::MemberRestart, revive(ended, Arc::clone(self), cause));
    }

    /// Whether the replica is unavailable because its Raft group has stopped here or its log is unusable.
    pub fn is_down(&self) -> bool {
        self.has_failed() || self.group.load().as_ref().is_some_and(|group| group.ended.load(Ordering::Acquire))
    }

    /// Handles a failed read of the log. Any failure other than a shortage of resources counts as damage.
    pub(super) fn cannot_read(self: &Arc<Self>, error: LogError) -> io::Error {
        if !matches!(&error, LogError::Io { cause, .. } if is_shortage(cause)) {
            self.give_up(&mut self.write(), &error.to_string());
        }
        let error = io::Error::other(error);
        self.group_ends(&error);
        error
    }

    /// The reason why these frames cannot be sent to a learner, if this is the only voter and must keep running despite
    /// the damage.
    pub(super) fn reason_to_withhold(&self, read: &Result<Vec<IndexedFrame>, LogError>) -> Option<String> {
        let held = self.read();
        let log =
            held.state.log().ok().filter(|_| held.member.as_ref().is_some_and(|member| member.is_sole_voter()))?;
        match read {
            Ok(frames) => {
                // A lost frame is replaced by a void frame, which has no offset of its own.
                let end = |header: &BatchHeader| header.next_offset().max(header.base_offset + 1);
                let holds = |(from, to): &&(i64, i64)| {
                    frames.iter().any(|frame| frame.header.base_offset < *to && *from < end(&frame.header))
                };
                log.quarantined().iter().find(holds).map(|(from, to)| format!("offsets {from}..{to} are damaged"))
            }
            Err(error) => (!error.is_shortage()).then(|| error.to_string()),
        }
    }

    /// Logs how the operator can add replicas to a damaged sole voter. With other voters, the replica is replaced
    /// automatically.
    pub(super) fn log_unreplicable(&self, reason: &str) {
        if self.read().member.as_ref().is_some_and(|member| member.is_sole_voter()) {
            tracing::error!(
                replica = self.id.0,
                reason,
                "cannot add a replica because the only existing one is damaged: delete the records up to the end of \
                 the damaged segment (`kafka-delete-records`), or keep the partition at one replica"
            );
        }
    }

    /// Gives the member up: it stops serving, voting and acknowledging, and must be replaced. Checkpoints persist this.
    /// A sole voter keeps serving its readable data, because no other member could fill a replacement.
    pub(super) fn give_up(&self, held: &mut LockedState, reason: &str) {
        let (State::Open(log), Some(member)) = (&held.state, &mut held.member) else { return };
        if member.is_sole_voter() {
            return;
        }
        tracing::error!(log = %log.dir().display(), reason, "the log is unusable for its Raft group; the replica must be replaced");
        member.given_up = true;
        held.state = State::Failed(reason.into());
        self.note_change();
        self.stir_group();
    }

    /// Rebuilds the member's state from its log, because a failed operation may have been applied partially.
    pub(super) fn reopen_member(&self) -> Result<(), ReplicaError> {
        let mut held = self.write();
        let LockedState { state, member, .. } = &mut *held;
        let log = state.log()?;
        let Some(known) = member.as_ref() else { return Err(ReplicaError::Deleted) };
        let opened =
            RaftMember::open(&known.captured(), log).map_err(|error| ReplicaError::Storage(error.to_string()))?;
        *member = Some(Box::new(opened));
        Ok(())
    }
}

async fn revive(group: Arc<RaftGroup>, replica: Arc<Replica>, mut cause: String) {
    if let Some(raft) = group.loaded() {
        // The wait returns an error if the core is already gone.
        let _ = raft.wait(Some(ENDS_WITHIN)).metrics(|metrics| metrics.running_state.is_err(), "the core's end").await;
    }
    let mut pause = PAUSE_MIN;
    loop {
        tracing::error!(
            replica = replica.id.0, cause, next_try_in = ?pause,
            "the local Raft member is down; retrying"
        );
        tokio::time::sleep(pause).await;
        let current = replica.is_run_by(&group);
        let Some(groups) = group.groups().filter(|_| current && !replica.has_failed()) else { return };
        match groups.restart(&group, &replica).await {
            Ok(true) => return tracing::info!(replica = replica.id.0, "restarted the local Raft member"),
            Ok(false) => return,
            Err(error) => cause = error.to_string(),
        }
        pause = PAUSE_MAX.min(pause * 2);
    }
}

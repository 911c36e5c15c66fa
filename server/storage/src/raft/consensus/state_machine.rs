//! The Raft state machine. Applying an entry advances the high watermark or, for a command, the log start offset.

use std::{io, sync::Arc};

use futures_util::{Stream, StreamExt};
use openraft::{
    OptionalSend, RaftSnapshotBuilder,
    storage::{EntryResponder, RaftStateMachine},
};

use super::{
    config::{LogId, RaftTypes, StoredMembership},
    entry::{Frame, Payload},
    purge,
    snapshot::Snapshot,
};
use crate::raft::replica::Replica;

/// The maximum number of entries applied per acquisition of the lock.
const APPLIED_AT_ONCE: usize = 256;

type RaftSnapshot = openraft::type_config::alias::SnapshotOf<RaftTypes, Snapshot>;
type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<RaftTypes>;

/// The state machine of one member. It holds a clone of `RaftGroup::machines`.
#[derive(Debug, Clone)]
pub struct MemberStateMachine(
    pub(super) Arc<Replica>,
    #[allow(dead_code, reason = "held for its drop")] pub(super) Arc<()>,
);

impl RaftStateMachine<RaftTypes> for MemberStateMachine {
    type SnapshotData = Snapshot;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let held = self.0.read();
        let member =
            held.member.as_ref().ok_or_else(|| io::Error::other("the replica is not a member of a Raft group"))?;
        Ok((member.applied, member.applied_membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + OptionalSend,
    {
        let (mut frames, mut responders) = (Vec::new(), Vec::new());
        loop {
            let next = entries.next().await;
            let over = next.is_none();
            if let Some((entry, responder)) = next.transpose()? {
                frames.push((openraft::entry::RaftEntry::log_id(&entry), frame_of(entry.payload)));
                responders.extend(responder);
            }
            if frames.len() >= APPLIED_AT_ONCE || over {
                if !frames.is_empty() {
                    if self.0.apply_frames(&frames).inspect_err(|error| self.0.group_ends(error))? {
                        purge::begin(&self.0);
                    }
                    frames.clear();
                }
                responders.drain(..).for_each(|responder| responder.send(()));
            }
            if over {
                return Ok(());
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Snapshot) -> io::Result<()> {
        if self.0.keeps_log(meta).await.inspect_err(|error| self.0.group_ends(error))? {
            return Ok(());
        }
        let (replica, meta) = (Arc::clone(&self.0), meta.clone());
        let installed = self.0.shared.syncs.run(move || replica.install_snapshot(&meta, snapshot)).await;
        installed.inspect_err(|error| self.0.group_ends(error))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        let any = self.0.read().member.as_ref().is_some_and(|member| member.snapshot);
        if !any {
            return Ok(None);
        }
        self.0.take_snapshot().await.map(Some).inspect_err(|error| self.0.group_ends(error))
    }
}

impl RaftSnapshotBuilder<RaftTypes> for MemberStateMachine {
    type SnapshotData = Snapshot;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        if let Some(member) = &mut self.0.write().member {
            member.snapshot = true;
        }
        self.0.take_snapshot().await.inspect_err(|error| self.0.group_ends(error))
    }
}

/// Converts a payload into the frame to apply. Only openraft itself and tests pass entries that were never stored.
fn frame_of(payload: Payload) -> Frame {
    use super::entry::Effect;
    match payload {
        Payload::Frame(frame) => frame,
        Payload::Membership(members) => Frame { effect: Effect::Membership(members), ..Frame::default() },
        Payload::Blank | Payload::RaftCommand(_) => Frame::default(),
    }
}

//! A leader whose disk cannot serve a partition transfers the leadership to another replica.

use std::time::Duration;

use tokio::time::Instant;

use super::partition::Partition;
use crate::{
    raft::ReplicaError,
    tasks::{self, TaskKind},
};

/// If all disks are full, the leadership must not circle with every request.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(30);

impl Partition {
    /// Checks that the disk has space for a client's records. If not, the client's next attempt may find another leader.
    pub(super) fn check_free_space(&self, bytes: usize) -> Result<(), ReplicaError> {
        self.replica.check_free_space(bytes).inspect_err(|_| {
            // A follower uses up its reserve, so this helps only if the others are a majority.
            let members = self.member_progress();
            let others = members.iter().filter(|one| one.in_sync && Some(one.node) != self.replica.node());
            if others.count() > members.len() / 2 && self.begins_pause() {
                self.hand_over_leadership("the disk is nearly full");
            }
        })
    }

    fn begins_pause(&self) -> bool {
        let mut last = self.handed_over.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= FULL_DISK_PAUSE);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }

    /// Transfers the leadership if this broker leads and another member has all records.
    pub(super) fn hand_over_leadership(&self, cause: &'static str) {
        let own = self.replica.node();
        let others = self.member_progress().into_iter().filter(|progress| Some(progress.node) != own);
        let Some(to) = others.filter(|progress| progress.in_sync).map(|progress| progress.node).next() else { return };
        let Some(groups) = self.groups.get().cloned() else { return };
        let (replica, topic_id, partition) = (self.replica.clone(), self.topic_id(), self.partition_index());
        tasks::spawn(TaskKind::Handover, async move {
            match groups.transfer(&replica, to).await {
                Ok(()) => {
                    tracing::info!(%topic_id, partition, %to, "transferred the leadership, because {cause}")
                }
                Err(error) => {
                    tracing::warn!(%topic_id, partition, %to, %error, "{cause}, and the leadership transfer failed");
                }
            }
        });
    }
}

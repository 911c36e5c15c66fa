//! A leader whose disk cannot serve a partition transfers the leadership to another replica.

use std::time::Duration;

use tidemark_system::memory;
use tokio::time::Instant;

use super::partition::Partition;
use crate::{
    raft::{NodeId, ReplicaError},
    tasks::{self, TaskKind},
};

/// If all disks are full, the leadership must not circle with every request.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(30);

impl Partition {
    /// Checks that the disk has space for a client's records. If not, the client's next attempt may find another leader.
    pub(super) fn check_free_space(&self, bytes: usize) -> Result<(), ReplicaError> {
        self.check_memory(bytes)?;
        let checked = self.replica.check_free_space(bytes);
        checked.or_else(|refusal| if self.may_use_reserve(bytes, true) { Ok(()) } else { Err(refusal) }).inspect_err(
            |_| {
                // Of several writes that are refused at once, only one may start a transfer.
                let mut last = self.handed_over.lock();
                if last.is_some_and(|last| last.elapsed() < FULL_DISK_PAUSE) {
                    return;
                }
                // A follower uses up its reserve, so this helps only if the others are a majority.
                let (others, members) = self.others_in_sync();
                if others.len() > members / 2 {
                    *last = Some(Instant::now());
                    self.transfer_leadership(others[0], "the disk is nearly full");
                }
            },
        )
    }

    /// A volatile partition keeps its last batch whatever its limit is, so their sum could exceed the memory.
    fn check_memory(&self, bytes: usize) -> Result<(), ReplicaError> {
        let settings = self.settings.load();
        let would_grow = || bytes as u64 > settings.log.retention_bytes.unsigned_abs().max(2 * self.size_bytes());
        if settings.volatile && would_grow() && memory::is_scarce() {
            return Err(ReplicaError::Storage(
                "memory is scarce, and the batch exceeds what this volatile partition may keep; send smaller batches, \
                 or use fewer volatile partitions"
                    .into(),
            ));
        }
        Ok(())
    }

    /// Transfers the leadership if this broker leads and another member has all records.
    pub(super) fn hand_over_leadership(&self, cause: &'static str) {
        if let Some(to) = self.others_in_sync().0.first() {
            self.transfer_leadership(*to, cause);
        }
    }

    /// Returns the other members that are in sync and can lead, and the number of all members.
    fn others_in_sync(&self) -> (Vec<NodeId>, usize) {
        let members = self.member_progress();
        let others = members.iter().filter(|one| one.in_sync && Some(one.node) != self.replica.node());
        let can_lead = |node: &NodeId| self.groups.get().is_some_and(|groups| !groups.is_failing(node.broker()));
        (others.map(|one| one.node).filter(can_lead).collect(), members.len())
    }

    fn transfer_leadership(&self, to: NodeId, cause: &'static str) {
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

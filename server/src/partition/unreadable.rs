//! Reacts to segments that cannot be read or are corrupt. The damaged range is refused from then on, and a leader
//! transfers its leadership to a replica that has the same records. `log` locates the damage, and `damaged` has the
//! replica replaced.

use super::{partition::Partition, partitions::Partitions};
use crate::{
    log::{ReadError, Suspect},
    os::{blocking::off_runtime, cached, disk::SharedFile},
    tasks::{self, TaskKind},
};

impl Partitions {
    /// Reports that a byte of a segment could not be read for a response.
    pub fn cannot_read(&self, file: &SharedFile, position: u64) {
        // No partition has the file if it was deleted in the meantime.
        if let Some(partition) = self.all().into_iter().find(|partition| partition.replica.reads_from(file)) {
            off_runtime(|| partition.suspect(Suspect::Byte(file, position)));
        }
    }
}

impl Partition {
    /// Reports that a read from an offset failed.
    pub(super) fn report_read_failure(&self, offset: i64, error: &ReadError) {
        let is_shortage = matches!(error, ReadError::Log(error) if error.is_shortage());
        if !is_shortage && !cached::has_missed() {
            self.suspect(Suspect::Offset(offset));
        }
    }

    fn suspect(&self, suspect: Suspect<'_>) {
        if self.replica.suspect(suspect) {
            self.hand_over_leadership();
        }
    }

    /// Transfers the leadership if this broker leads and another member has all records.
    fn hand_over_leadership(&self) {
        let own = self.replica.node();
        let others = self.member_progress().into_iter().filter(|progress| Some(progress.node) != own);
        let Some(to) = others.filter(|progress| progress.in_sync).map(|progress| progress.node).next() else { return };
        let Some(groups) = self.groups.get().cloned() else { return };
        let (replica, topic_id, partition) = (self.replica.clone(), self.topic_id(), self.partition_index());
        tasks::spawn(TaskKind::Handover, async move {
            match groups.transfer(&replica, to).await {
                Ok(()) => {
                    tracing::info!(%topic_id, partition, %to, "transferred the leadership, because this replica is unreadable")
                }
                Err(error) => {
                    tracing::warn!(%topic_id, partition, %to, %error, "this replica is unreadable, and the leadership transfer failed");
                }
            }
        });
    }
}

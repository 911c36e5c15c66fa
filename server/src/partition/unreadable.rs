//! Segments that the disk does not give to a reader, or gives otherwise than they were written. What is bad is refused from then on, and
//! whoever leads a group lets another member lead, which has the same records. Not here: finding out what is bad (`log`), filling the
//! replica anew (`damaged`).

use super::{partition::Partition, partitions::Partitions};
use crate::{
    log::{ReadError, Suspect},
    os::disk::SharedFile,
    tasks::{self, TaskKind},
};

impl Partitions {
    /// A segment's byte could not be read for an answer.
    pub fn cannot_read(&self, file: &SharedFile, position: u64) {
        // none has it if it was deleted meanwhile
        if let Some(partition) = self.all().into_iter().find(|partition| partition.replica.reads_from(file)) {
            partition.suspect(Suspect::Byte(file, position));
        }
    }
}

impl Partition {
    /// A read from an offset was refused.
    pub(super) fn refused_to_read(&self, offset: i64, error: &ReadError) {
        let is_shortage = matches!(error, ReadError::Log(error) if error.is_shortage());
        if !is_shortage {
            self.suspect(Suspect::Offset(offset));
        }
    }

    fn suspect(&self, suspect: Suspect<'_>) {
        if self.replica.suspect(suspect) {
            self.let_another_lead();
        }
    }

    /// If this broker leads a group with another member that has all there is.
    fn let_another_lead(&self) {
        let own = self.replica.node();
        let others = self.standings().into_iter().filter(|standing| Some(standing.node) != own);
        let Some(to) = others.filter(|standing| standing.in_sync).map(|standing| standing.node).next() else { return };
        let Some(groups) = self.groups.get().cloned() else { return };
        let (replica, topic_id, partition) = (self.replica.clone(), self.topic_id(), self.partition_index());
        tasks::spawn(TaskKind::Handover, async move {
            match groups.transfer(&replica, to).await {
                Ok(()) => {
                    tracing::info!(%topic_id, partition, %to, "another replica leads, as this one cannot be read")
                }
                Err(error) => {
                    tracing::warn!(%topic_id, partition, %to, %error, "no other replica leads yet, and this one cannot be read");
                }
            }
        });
    }
}

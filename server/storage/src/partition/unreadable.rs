//! Reacts to segments that cannot be read or are corrupt. The damaged range is refused from then on, and a leader
//! transfers its leadership to a replica that has the same records. `log` locates the damage, and `damaged` has the
//! replica replaced.

use super::{partition::Partition, partitions::Partitions};
use crate::{
    log::{ReadError, Suspect},
    os::{blocking::off_runtime, cached, disk::SharedFile},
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
            self.hand_over_leadership("this replica is unreadable");
        }
    }
}

//! Counts what the partitions of users' topics take in on their leader. A batch that a producer repeats counts again.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tidemark_record::BatchHeader;

use super::{Partition, Partitions};

#[derive(Debug, Default)]
pub(super) struct Intake {
    records: AtomicU64,
    bytes: AtomicU64,
}

impl Partition {
    pub(super) fn count_intake(&self, header: &BatchHeader) {
        if header.is_control() || self.settings.load().is_internal {
            return;
        }
        for intake in [&self.intake.0, &self.intake.1] {
            intake.records.fetch_add(header.records_count.unsigned_abs().into(), Relaxed);
            intake.bytes.fetch_add(header.size_in_bytes() as u64, Relaxed);
        }
    }

    /// Returns the records and the bytes since this replica was opened.
    pub fn intake(&self) -> [u64; 2] {
        self.intake.0.totals()
    }
}

impl Partitions {
    /// Returns the records and the bytes of all partitions since the start.
    pub fn intake(&self) -> [u64; 2] {
        self.intake.totals()
    }
}

impl Intake {
    fn totals(&self) -> [u64; 2] {
        [self.records.load(Relaxed), self.bytes.load(Relaxed)]
    }
}

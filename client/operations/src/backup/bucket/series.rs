//! Tells which sections a backup needs.
//!
//! The batches of a partition form a series with a random number, and so do the rows of its slices. A partition that is
//! copied again gets a new series. A manifest has only the number and the size of each, so it does not grow with the sections.

use std::collections::HashMap;

use super::pack::Section;
use crate::backup::{Manifest, manifest::Partition};

/// The series of one manifest, each with the offset from which it is needed and the bytes that have been found of it.
pub(super) struct Series(HashMap<u64, (i64, u64)>);

impl Series {
    pub fn of(manifest: &Manifest) -> Self {
        let mut all = HashMap::new();
        for (.., partition) in manifest.partitions() {
            all.extend(partition.files.iter().map(|file| (file.number, (partition.copied_start(), 0))));
            all.extend(partition.slices.iter().map(|slices| (slices.series, (partition.start, 0))));
        }
        Self(all)
    }

    pub fn needs(&self, section: &Section) -> bool {
        self.0.get(&section.series).is_some_and(|(start, _)| section.end > *start)
    }

    /// Counts a section as found if it is needed, and returns whether it is.
    pub fn count(&mut self, section: &Section) -> bool {
        let needed = self.0.get_mut(&section.series).filter(|(start, _)| section.end > *start);
        needed.map(|(_, bytes)| *bytes += u64::from(section.bytes)).is_some()
    }

    pub fn found_bytes(&self, series: u64) -> u64 {
        self.0.get(&series).map_or(0, |(_, bytes)| *bytes)
    }

    /// Returns whether all sections of a partition have been found.
    pub fn has_all(&self, partition: &Partition) -> bool {
        partition.files.iter().all(|file| self.found_bytes(file.number) == file.bytes)
            && partition.slices.iter().all(|slices| self.found_bytes(slices.series) == slices.packed_bytes)
    }
}

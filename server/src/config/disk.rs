//! Lowers the sizes that nobody has set to what suits a small disk.

use super::Config;
use crate::raft::DiskSizes;

const RESERVE: &str = "tidemark.disk.reserve.bytes";
const CHECKPOINT: &str = "tidemark.checkpoint.bytes";
const SNAPSHOT: &str = "metadata.log.max.record.bytes.between.snapshots";
const TABLES: [&str; 2] = ["tidemark.mqtt.retained.bytes.max", "tidemark.mqtt.sessions.bytes.max"];

/// The log before a snapshot is deleted in whole segments, so a segment must be smaller than the snapshot interval.
pub(super) const SEGMENTS_PER_SNAPSHOT: u64 = 4;

impl Config {
    /// Returns the configuration for a disk. DescribeConfigs reports the values that result.
    pub(crate) fn fitted_to(&self, sizes: DiskSizes) -> Self {
        let mut config = self.clone();
        let Self { storage, controller, partitions, .. } = &mut config;
        let defaults = &mut controller.broker_defaults;
        for (key, value, fitting) in [
            (RESERVE, &mut storage.reserve_bytes, sizes.reserve_bytes()),
            (CHECKPOINT, &mut storage.checkpoint_bytes, sizes.checkpoint_bytes()),
            (SNAPSHOT, &mut controller.snapshot_bytes, sizes.checkpoint_bytes()),
        ] {
            if fitting < *value && !defaults.fixed.contains_key(key) {
                *value = fitting;
                defaults.in_force.insert(key.to_owned(), fitting.to_string());
            }
        }
        for key in TABLES.into_iter().filter(|key| !defaults.fixed.contains_key(*key)) {
            let is_larger = |bytes: &&mut String| bytes.parse().is_ok_and(|bytes: u64| bytes > sizes.table_bytes());
            if let Some(bytes) = defaults.in_force.get_mut(key).filter(is_larger) {
                *bytes = sizes.table_bytes().to_string();
            }
        }
        partitions.broker_defaults.in_force.clone_from(&defaults.in_force);
        partitions.metadata_segment_bytes =
            partitions.metadata_segment_bytes.min(controller.snapshot_bytes / SEGMENTS_PER_SNAPSHOT);
        storage.journal.file_bytes_max = storage.journal.file_bytes_max.min(sizes.journal_file_bytes());
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sizes_that_nobody_has_set_follow_the_disk() {
        let config = Config::resolve(&[(RESERVE.to_owned(), "50000000".to_owned())].into()).unwrap();
        let small = config.fitted_to(DiskSizes::of(128 << 20));
        assert_eq!((small.storage.reserve_bytes, small.storage.checkpoint_bytes), (50_000_000, 2 << 20));
        assert_eq!(small.controller.broker_defaults.in_force[CHECKPOINT], "2097152");
        assert_eq!(small.partitions.broker_defaults.in_force[TABLES[0]], "16777216");
        assert_eq!(format!("{:?}", config.fitted_to(DiskSizes::of(1 << 40))), format!("{config:?}"));
    }
}

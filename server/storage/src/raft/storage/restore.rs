//! Keeps a data directory that was restored from a backup from using leader epochs again. Readers and mirrors would
//! take the new records of such an epoch for those that they have read.
//!
//! A broker cannot know how often it was started after the backup. It therefore skips epochs if its directory is a
//! copy, and for the time in which the directory was not used, which also covers the image of a whole disk.

use std::path::Path;

use super::{boot, clock_file::StoredClock};
use crate::os::disk::SharedDisk;

const EPOCHS_FOR_COPY: i32 = 1000;
const IDLE_MS_PER_EPOCH: i64 = 60_000;
/// A wrong clock must not use up the epochs.
const IDLE_EPOCHS_MAX: i64 = 100_000;
/// Above this epoch, none are skipped.
pub(super) const SKIPPING_EPOCH_MAX: i32 = 1 << 30;

/// Returns how many leader epochs a start at `now_ms` leaves out.
pub(super) fn epochs_to_skip(disk: &SharedDisk, dir: &Path, now_ms: Option<i64>) -> i32 {
    let used_ms = Some(StoredClock::read(disk, dir).trusted_ms).filter(|used_ms| *used_ms > 0);
    let idle_ms = now_ms.zip(used_ms).map_or(0, |(now_ms, used_ms)| now_ms.saturating_sub(used_ms));
    let idle = (idle_ms / IDLE_MS_PER_EPOCH).clamp(0, IDLE_EPOCHS_MAX) as i32;
    idle + if boot::is_copy(disk, dir) { EPOCHS_FOR_COPY } else { 0 }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::{
        os::{disk::sim::SimDisk, random::Random},
        raft::{Storage, StorageConfig, StoredClock},
    };

    #[test]
    fn an_image_that_is_started_later_has_a_higher_epoch_than_its_original_has_reached() {
        const STOPPED_MS: i64 = 1_800_000_000_000;
        let start = |disk: &SimDisk, after_ms: i64| {
            let config = StorageConfig { started_ms: Some(STOPPED_MS + after_ms), ..super::super::tests::config() };
            let storage = Storage::open(Arc::new(disk.clone()), &config, &Random::seeded(1)).unwrap();
            storage.store_clock(&StoredClock { trusted_ms: STOPPED_MS + after_ms, ..StoredClock::default() }).unwrap();
            storage.close().unwrap();
            storage.boot_epoch
        };
        let original = SimDisk::new();
        assert_eq!(start(&original, 0), 0);
        let image = original.process_killed();
        assert_eq!([5_000, 10_000].map(|after_ms| start(&original, after_ms)), [1, 2]);
        assert_eq!(start(&image, 600_000), 11);
    }
}

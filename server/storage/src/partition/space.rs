//! Fits the segments to the disk, and decides which partitions may still write when it is nearly full.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{Partition, Partitions};
use crate::raft::{FreeSpace, ReserveUser};

/// While space is low, a partition may write this part of what is left for quiet ones. The noisy ones thus stop first, and
/// however many they are, they leave something.
const QUIET_PART: u64 = 8;

/// Smaller writes have a share of their own, because many MQTT topics write to one partition.
const SMALL_BYTES: usize = 4 << 10;
/// A shorter shortage may end before a writer gives up.
const LASTING: Duration = Duration::from_secs(5);

/// What a partition has written while space was low.
#[derive(Debug, Default)]
pub(super) struct SpaceUse {
    /// The number of the last shortage in which it was quiet, and its bytes in small and in large writes.
    quiet: Mutex<(u64, [u64; 2])>,
    /// When a large write has last had another right to the reserve.
    entitled_at: Mutex<Option<Instant>>,
}

impl Partition {
    /// Whether the partition may write although ordinary writes are refused. With `takes`, the write is counted.
    pub(super) fn may_use_reserve(&self, bytes: usize, takes: bool) -> bool {
        // The bytes are written to both the journal and the segment.
        let (space, settings, size) =
            (self.replica.free_space(), self.settings.load(), usize::from(bytes > SMALL_BYTES));
        let bytes = 2 * bytes as u64;
        let users = [
            (ReserveUser::State, settings.is_state),
            (ReserveUser::Priority, settings.has_priority),
            (ReserveUser::GivingWay, self.gives_way()),
        ];
        if users.into_iter().any(|(user, applies)| applies && space.left_for(user) > bytes) {
            if size > 0 {
                *self.space_use.entitled_at.lock() = Some(Instant::now());
            }
            return true;
        }
        let (left, shortage) = (space.left_for(ReserveUser::Quiet), space.shortage());
        let mut last = self.space_use.quiet.lock();
        let mut written = if last.0 == shortage { last.1 } else { [0; 2] };
        written[size] += bytes;
        let is_quiet = written[size] < left / QUIET_PART;
        if is_quiet && takes {
            *last = (shortage, written);
        }
        is_quiet
    }

    /// Whether the disk has been full for a while, and would refuse such a write.
    #[doc(hidden)]
    pub fn lacks_space_for(&self, bytes: usize) -> bool {
        self.replica.free_space().has_been_low_for(LASTING)
            && self.replica.check_free_space(bytes).is_err()
            && !self.may_use_reserve(bytes, false)
            && self.space_use.entitled_at.lock().is_none_or(|at| at.elapsed() >= LASTING)
    }
}

impl Partitions {
    /// Returns a setting of the broker as it was fitted to the disk.
    #[doc(hidden)]
    pub fn value_in_force(&self, key: &str) -> Option<String> {
        self.config.broker_defaults.in_force.get(key).cloned()
    }

    /// Returns the watch on the free space.
    #[doc(hidden)]
    pub fn free_space(&self) -> &Arc<FreeSpace> {
        self.storage.free_space()
    }

    /// Notes how much the partitions take, and changes the size of new segments if the room has changed much. Returns
    /// whether they take another size than before.
    #[doc(hidden)]
    pub fn measure_room(&self) -> bool {
        let space = self.free_space();
        let has_changed =
            space.note_own_bytes(self.all().iter().map(|one| one.disk_bytes()).sum::<u64>() + self.set_aside.bytes());
        let bytes = space.sizes().segment_bytes();
        if self.segment_bytes_max.swap(bytes, Relaxed) != bytes {
            self.configure_again();
        }
        has_changed
    }
}

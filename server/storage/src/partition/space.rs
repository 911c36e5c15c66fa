//! Fits the segments to the disk, and decides which partitions may still write when it is nearly full.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use tidemark_system::Mutex;

use super::{Partition, Partitions};
use crate::raft::{FreeSpace, ReserveUser};

/// While space is low, a partition may write this part of what is left for quiet ones. The noisy ones thus stop first, and
/// however many they are, they leave something.
const QUIET_PART: u64 = 8;

/// What a partition has to do with the free space.
#[derive(Debug, Default)]
pub(super) struct SpaceUse {
    /// Whether its old records make room for its new ones.
    pub gives_way: AtomicBool,
    /// The number of the last shortage in which it has written, and the bytes.
    in_shortage: Mutex<(u64, u64)>,
}

impl Partition {
    /// Whether the partition may write although ordinary writes are refused.
    pub(super) fn may_use_reserve(&self, bytes: usize) -> bool {
        // The bytes are written to both the journal and the segment.
        let (space, settings, bytes) = (self.replica.free_space(), self.settings.load(), 2 * bytes as u64);
        let users = [
            (ReserveUser::State, settings.is_state),
            (ReserveUser::Priority, settings.has_priority),
            (ReserveUser::GivingWay, self.gives_way()),
        ];
        if users.into_iter().any(|(user, applies)| applies && space.left_for(user) > bytes) {
            return true;
        }
        let (left, shortage) = (space.left_for(ReserveUser::Quiet), space.shortage());
        let mut last = self.space_use.in_shortage.lock();
        let written = bytes + if last.0 == shortage { last.1 } else { 0 };
        let is_quiet = written < left / QUIET_PART;
        if is_quiet {
            *last = (shortage, written);
        }
        is_quiet
    }
}

impl Partitions {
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
        let has_changed = space.note_own_bytes(self.all().iter().map(|one| one.disk_bytes()).sum::<u64>() + self.set_aside.bytes());
        let bytes = space.sizes().segment_bytes();
        if self.segment_bytes_max.swap(bytes, Relaxed) != bytes {
            self.configure_again();
        }
        has_changed
    }
}

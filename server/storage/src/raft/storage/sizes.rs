//! Derives the sizes that nobody has set from the room that the data directory has.

use std::path::Path;

use crate::os::disk::SharedDisk;

const MIB: u64 = 1 << 20;
/// A disk that another program has filled must not make the files tiny.
const ROOM_MIN: u64 = 64 * MIB;
/// From this room on, the reserve and the journal have their full sizes.
const ROOM_FOR_FULL_JOURNAL: u64 = 4096 * MIB;

/// The sizes for one data directory.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSizes {
    /// The bytes that the directory has, and those that are still free.
    room: u64,
}

impl DiskSizes {
    pub fn of(room: u64) -> Self {
        Self { room: room.max(ROOM_MIN) }
    }

    /// Measures a directory, which need not exist yet. The result is exact enough for the reserve and the journal.
    pub fn measure(disk: &SharedDisk, dir: &Path) -> Self {
        let mut places = dir.ancestors().chain([Path::new(".")]);
        let mut room = places.find_map(|place| disk.free_space(place).ok()).unwrap_or(u64::MAX);
        let mut unread = vec![dir.to_owned()];
        while let Some(dir) = unread.pop().filter(|_| room < ROOM_FOR_FULL_JOURNAL) {
            for entry in disk.read_dir(&dir).unwrap_or_default() {
                room = room.saturating_add(entry.len);
                unread.extend(entry.is_dir.then(|| dir.join(entry.name)));
            }
        }
        Self::of(room)
    }

    /// The default of `tidemark.disk.reserve.bytes`.
    pub fn reserve_bytes(self) -> u64 {
        (self.room / 16).min(64 * MIB) / MIB * MIB
    }

    /// The default of `tidemark.checkpoint.bytes`. The journal takes about three times as much.
    pub fn checkpoint_bytes(self) -> u64 {
        power_of_two_within(self.room / 48).min(64 * MIB)
    }

    /// The size of the journal's files.
    pub fn journal_file_bytes(self) -> u64 {
        self.checkpoint_bytes() / 4
    }

    /// The largest segment. Only whole segments free space.
    pub fn segment_bytes(self) -> u32 {
        power_of_two_within(self.room / 48).min(1024 * MIB) as u32
    }

    /// The most that a compacted table may hold by default. It takes two to three times as much.
    pub fn table_bytes(self) -> u64 {
        self.room / 8 / MIB * MIB
    }

    /// The free space above the reserve that the broker tries to keep. Half of it has room for two segments.
    pub fn margin_bytes(self) -> u64 {
        (self.room / 10).min(4096 * MIB)
    }
}

/// Rounding keeps a size the same while the room changes a little.
fn power_of_two_within(bytes: u64) -> u64 {
    1 << bytes.ilog2()
}

#[cfg(test)]
mod tests {
    use std::{io::IoSlice, sync::Arc};

    use super::*;
    use crate::os::disk::{Disk, OpenMode, sim::SimDisk};

    #[test]
    fn a_large_disk_has_the_full_sizes_and_a_small_one_keeps_most_of_its_room_for_records() {
        let large = DiskSizes::of(1 << 40);
        assert_eq!([large.reserve_bytes(), large.checkpoint_bytes()], [64 * MIB; 2]);
        assert_eq!((large.journal_file_bytes(), large.segment_bytes()), (16 * MIB, 1 << 30));
        assert_eq!(DiskSizes::of(ROOM_FOR_FULL_JOURNAL).checkpoint_bytes(), large.checkpoint_bytes());
        for room in (6..20).flat_map(|power| [MIB << power, (3 * MIB) << (power - 1)]) {
            let sizes = DiskSizes::of(room);
            assert!(sizes.reserve_bytes() + 4 * sizes.checkpoint_bytes() + sizes.margin_bytes() <= room / 4, "{room}");
            assert!(2 * u64::from(sizes.segment_bytes()) <= sizes.margin_bytes() / 2, "{room}");
        }
    }

    #[test]
    fn the_room_is_the_same_whether_the_directory_is_missing_or_fills_the_disk() {
        let (disk, dir) = (SimDisk::new(), Path::new("/data/one"));
        let measure = || DiskSizes::measure(&(Arc::new(disk.clone()) as SharedDisk), dir);
        disk.limit_free_space(Some(70 * MIB));
        assert_eq!(measure(), DiskSizes::of(70 * MIB));
        disk.create_dir_all(&dir.join("topic-0")).unwrap();
        let file = disk.open(&dir.join("topic-0/0.log"), OpenMode::Create).unwrap();
        file.write_all_at(&[IoSlice::new(&vec![0; 2 * MIB as usize])], 0).unwrap();
        assert_eq!(measure(), DiskSizes::of(70 * MIB));
    }
}

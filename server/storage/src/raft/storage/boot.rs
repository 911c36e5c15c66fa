//! `boot.properties` records the machine's boot id and whether the broker stopped cleanly. `recovery` uses it to decide
//! whether data in the page cache may have been lost. The file also identifies the directory, which `restore` needs.

use std::path::Path;

use super::whole_file;
use crate::{
    os::disk::{OpenMode, SharedDisk},
    raft::error::StorageError,
};

const FILE: &str = "boot.properties";
const VERSION: u32 = 1;
/// The read limit, far above the size of a valid file.
const BYTES_MAX: u64 = 4096;

/// How the previous process ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) enum LastShutdown {
    /// The process synced everything before it stopped.
    Clean,
    /// The process died, but the machine kept running, so the page cache is intact.
    Killed,
    /// The machine may have gone down, so unsynced data may be lost.
    Uncached,
}

/// Reads how the previous process ended. An unreadable file counts as a power cut.
pub(in crate::raft) fn last(disk: &SharedDisk, dir: &Path) -> LastShutdown {
    let Some(text) = read(disk, dir) else { return LastShutdown::Uncached };
    let value = |key| value_of(&text, key);
    let same_boot = || disk.boot_id().is_ok_and(|now| value("boot.id") == Some(&now));
    match (value("version") == Some(&VERSION.to_string()), value("clean")) {
        (true, Some("true")) => LastShutdown::Clean,
        (true, _) if same_boot() => LastShutdown::Killed,
        _ => LastShutdown::Uncached,
    }
}

/// Returns whether the file was written in another directory than the one that has it now.
pub(super) fn is_copy(disk: &SharedDisk, dir: &Path) -> bool {
    read(disk, dir).is_some_and(|text| value_of(&text, "directory.id").is_some_and(|id| id != identity(disk, dir)))
}

/// The data directory itself is often a mount point, which a restore leaves in place.
pub(super) fn identity(disk: &SharedDisk, dir: &Path) -> String {
    disk.identity(&dir.join("journal")).unwrap_or_default()
}

fn value_of<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

fn read(disk: &SharedDisk, dir: &Path) -> Option<String> {
    let file = disk.open(&dir.join(FILE), OpenMode::Read).ok()?;
    let mut bytes = vec![0; usize::try_from(file.size().ok()?.min(BYTES_MAX)).ok()?];
    file.read_exact_at(&mut bytes, 0).ok()?;
    String::from_utf8(bytes).ok()
}

/// Durably records that the broker is running and may have unsynced data.
pub(in crate::raft) fn begin(disk: &SharedDisk, dir: &Path) -> Result<(), StorageError> {
    write(disk, dir, false)
}

/// Records a clean stop. Everything must be synced, and nothing may be written afterwards.
pub(in crate::raft) fn end(disk: &SharedDisk, dir: &Path) -> Result<(), StorageError> {
    write(disk, dir, true)
}

fn write(disk: &SharedDisk, dir: &Path, clean: bool) -> Result<(), StorageError> {
    // Without a boot id, every unclean stop counts as a power cut.
    let boot_id = disk.boot_id().unwrap_or_default();
    let directory = identity(disk, dir);
    let text = format!("version={VERSION}\nboot.id={boot_id}\ndirectory.id={directory}\nclean={clean}\n");
    whole_file::replace(disk, &dir.join(FILE), text.as_bytes())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::os::disk::{Disk, sim::SimDisk};

    const DIR: &str = "/data";

    fn shared(disk: SimDisk) -> SharedDisk {
        Arc::new(disk)
    }

    #[test]
    fn only_a_power_cut_without_a_clean_stop_may_have_lost_something() {
        let (disk, dir) = (SimDisk::new(), Path::new(DIR));
        disk.create_dir_all(dir).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        assert_eq!(last(&shared(disk.clone()), dir), LastShutdown::Uncached, "nothing is known");
        begin(&shared(disk.clone()), dir).unwrap();
        assert_eq!(last(&shared(disk.process_killed()), dir), LastShutdown::Killed);
        assert_eq!(last(&shared(disk.power_cut(1)), dir), LastShutdown::Uncached);
        end(&shared(disk.clone()), dir).unwrap();
        assert_eq!(last(&shared(disk.process_killed()), dir), LastShutdown::Clean);
        assert_eq!(last(&shared(disk.power_cut(1)), dir), LastShutdown::Clean);
    }

    #[test]
    fn an_incomplete_file_counts_as_a_power_cut() {
        let (disk, dir) = (SimDisk::new(), Path::new(DIR));
        disk.create_dir_all(dir).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        end(&shared(disk.clone()), dir).unwrap();
        let len = disk.open(&dir.join(FILE), OpenMode::Read).unwrap().size().unwrap();
        for len in 0..len - 1 {
            let cut = disk.process_killed();
            let file = cut.open(&dir.join(FILE), OpenMode::ReadWrite).unwrap();
            file.set_len(len).unwrap();
            file.sync_data().unwrap();
            assert_eq!(last(&shared(cut.power_cut(3)), dir), LastShutdown::Uncached, "{len} bytes");
        }
    }
}

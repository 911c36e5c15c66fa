//! What a reused journal file held before: `<sequence>.former` has a version and a checksum for each sector.
//!
//! A sector that still has its former contents was never written, so no sync has covered it. Without this file, it could
//! not be told from a sector that was damaged after its sync.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use super::file::JournalFile;
use crate::os::{
    checksum,
    disk::{OpenMode, SharedDisk},
};

/// The unit that a disk writes as a whole.
pub(super) const SECTOR: u64 = 512;
const EXTENSION: &str = "former";
const HEAD: &[u8; 12] = b"TIDEFORM\x01\0\0\0";
/// Bytes read at once.
const PIECE: u64 = 256 << 10;

/// Returns the path of the checksums for a journal file.
pub(super) fn path_beside(journal_file: &Path) -> PathBuf {
    journal_file.with_extension(EXTENSION)
}

/// Deletes the checksums of journal files that no longer exist. They do no harm if that fails.
pub(super) fn remove_orphans(disk: &SharedDisk, dir: &Path) {
    for path in disk.read_dir(dir).into_iter().flatten().map(|entry| dir.join(entry.name)) {
        if path.extension() == Some(EXTENSION.as_ref()) && !disk.exists(&path.with_extension("journal")) {
            let _ = disk.remove_file(&path);
        }
    }
}

impl JournalFile {
    /// Stores the checksums of the current contents.
    pub fn note_former(&self, disk: &SharedDisk) -> io::Result<()> {
        let (mut sums, mut bytes) = (HEAD.to_vec(), vec![0; PIECE.min(self.len) as usize]);
        for offset in (0..self.len).step_by(PIECE as usize) {
            let piece = &mut bytes[..PIECE.min(self.len - offset) as usize];
            self.file.read_exact_at(piece, offset)?;
            sums.extend(piece.chunks(SECTOR as usize).flat_map(|sector| checksum::crc32c(sector).to_le_bytes()));
        }
        let file = disk.open(&path_beside(&self.path), OpenMode::Create)?;
        file.write_all_at(&[IoSlice::new(&sums)], 0)?;
        file.sync_data()
    }

    /// Whether the sector with this byte is known to have its former contents.
    pub fn is_former(&self, disk: &SharedDisk, offset: u64) -> bool {
        let compare = || -> io::Result<bool> {
            let (sums, start) = (disk.open(&path_beside(&self.path), OpenMode::Read)?, offset / SECTOR * SECTOR);
            let (mut head, mut sum) = ([0; HEAD.len()], [0; 4]);
            let mut sector = vec![0; SECTOR.min(self.len.saturating_sub(start)) as usize];
            sums.read_exact_at(&mut head, 0)?;
            sums.read_exact_at(&mut sum, HEAD.len() as u64 + start / SECTOR * 4)?;
            self.file.read_exact_at(&mut sector, start)?;
            Ok(head == *HEAD && checksum::crc32c(&sector).to_le_bytes() == sum)
        };
        compare().unwrap_or(false)
    }
}

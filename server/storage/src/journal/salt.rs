//! A backup copy of the journal's salt. Without it, the records of a journal with a single file could not be verified
//! if that file's first block were unreadable. The copy is never synced, since the file headers also hold the salt.
//!
//! ```text
//! 0 magic   8 version u32   12 salt u64   20 crc of bytes 0..20 u32
//! ```

use std::{io::IoSlice, path::Path};

use crate::os::{
    checksum,
    disk::{OpenMode, SharedDisk},
};

const NAME: &str = "salt";
const MAGIC: [u8; 8] = *b"TIDESALT";
const VERSION: u32 = 1;
const LEN: usize = 24;

fn encode(salt: u64) -> [u8; LEN] {
    let mut out = [0; LEN];
    out[0..8].copy_from_slice(&MAGIC);
    out[8..12].copy_from_slice(&VERSION.to_le_bytes());
    out[12..20].copy_from_slice(&salt.to_le_bytes());
    let crc = checksum::crc32c(&out[..20]);
    out[20..24].copy_from_slice(&crc.to_le_bytes());
    out
}

/// Reads the salt. Returns `None` if the file is missing or corrupt.
pub(super) fn read(disk: &SharedDisk, dir: &Path) -> Option<u64> {
    let mut bytes = [0; LEN];
    disk.open(&dir.join(NAME), OpenMode::Read).ok()?.read_exact_at(&mut bytes, 0).ok()?;
    let salt = u64::from_le_bytes(std::array::from_fn(|place| bytes[12 + place]));
    (bytes == encode(salt)).then_some(salt)
}

/// Stores the salt, ignoring errors.
pub(super) fn keep(disk: &SharedDisk, dir: &Path, salt: u64) {
    if read(disk, dir) != Some(salt) {
        // A failure is harmless, because the file headers hold the salt too.
        let written = disk.open(&dir.join(NAME), OpenMode::Create);
        let _ = written.and_then(|file| file.write_all_at(&[IoSlice::new(&encode(salt))], 0));
    }
}

//! The name and the 64-byte header of a journal file. `record` defines the records that follow the header.

use std::{
    cmp::Ordering,
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use super::{error::JournalError, record::Lsn, unreadable::UnreadableBlocks};
use crate::os::{
    checksum,
    disk::{Disk, OpenMode, SharedDisk, SharedFile, is_shortage},
};

/// Bytes before the first record.
pub(super) const FILE_HEADER_LEN: u64 = 64;
/// The format that is written and read. 1 had neither salt nor members of groups, and was never released.
pub(super) const FORMAT_VERSION: u32 = 2;
const MAGIC: [u8; 8] = *b"TIDEJRNL";
const SUFFIX: &str = ".journal";
/// The suffix of a file that is still being created.
const TEMPORARY_SUFFIX: &str = ".new";

/// The header of a journal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileHeader {
    /// Stream position of its first record.
    pub start: Lsn,
    /// The checksum of the record that precedes this file.
    pub previous: u32,
    /// The boot epoch of the process that wrote the header.
    pub boot_epoch: u32,
    /// The size of the file, which never changes. A shorter file has been truncated.
    pub len: u64,
    /// The salt of the record checksums, which is the same in all files of a journal. It is stored twice, so that the
    /// records stay readable if one copy is corrupt.
    pub salt: u64,
}

/// Refuses a format that this program does not read.
pub(super) fn check_version(found: u32, path: &Path) -> Result<(), JournalError> {
    let (path, known) = (path.to_path_buf(), FORMAT_VERSION);
    match found.cmp(&known) {
        Ordering::Less => Err(JournalError::OlderVersion { path, found, known }),
        Ordering::Equal => Ok(()),
        Ordering::Greater => Err(JournalError::NewerVersion { path, found, known }),
    }
}

impl FileHeader {
    pub fn encode(&self) -> [u8; FILE_HEADER_LEN as usize] {
        let mut out = [0; FILE_HEADER_LEN as usize];
        out[0..8].copy_from_slice(&MAGIC);
        out[8..12].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        out[16..24].copy_from_slice(&self.start.0.to_le_bytes());
        out[24..28].copy_from_slice(&self.previous.to_le_bytes());
        out[28..32].copy_from_slice(&self.boot_epoch.to_le_bytes());
        out[32..40].copy_from_slice(&self.len.to_le_bytes());
        out[40..48].copy_from_slice(&self.salt.to_le_bytes());
        out[48..56].copy_from_slice(&self.salt.to_le_bytes());
        let crc = checksum::crc32c(&out[..60]);
        out[60..64].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a header. Returns `Ok(None)` if it is not intact.
    pub fn decode(bytes: &[u8; FILE_HEADER_LEN as usize], path: &Path) -> Result<Option<Self>, JournalError> {
        let word = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
        if bytes[0..8] != MAGIC || word(60) != checksum::crc32c(&bytes[..60]) {
            return Ok(None);
        }
        check_version(word(8), path)?;
        let long = |at: usize| u64::from(word(at)) | u64::from(word(at + 4)) << 32;
        let (start, salt) = (Lsn(long(16)), long(40));
        Ok(Some(Self { start, previous: word(24), boot_epoch: word(28), len: long(32), salt }))
    }

    /// The candidate salts in a torn or corrupt header.
    pub fn likely_salts(bytes: &[u8; FILE_HEADER_LEN as usize]) -> [u64; 2] {
        [40, 48].map(|at| u64::from_le_bytes(std::array::from_fn(|i| bytes[at + i])))
    }
}

/// One file on disk.
#[derive(Debug, Clone)]
pub(super) struct JournalFile {
    pub sequence: u64,
    pub path: PathBuf,
    pub file: SharedFile,
    pub len: u64,
    pub unreadable: UnreadableBlocks,
}

/// The path of the file with this sequence.
pub(super) fn path_of(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:020}{SUFFIX}"))
}

/// The temporary path of a file that is being created.
pub(super) fn temporary_path_of(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:020}{TEMPORARY_SUFFIX}"))
}

/// Whether the name is that of a file whose creation was interrupted.
pub(super) fn is_temporary(name: &str) -> bool {
    name.ends_with(TEMPORARY_SUFFIX)
}

/// The sequence in a file's name.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    name.strip_suffix(SUFFIX)?.parse().ok()
}

/// Attaches the path to a disk's error.
pub(super) fn at<T>(path: &Path, result: io::Result<T>) -> Result<T, JournalError> {
    result.map_err(|cause| JournalError::Io { path: path.to_path_buf(), cause })
}

/// Like [`at`], but reports a shortage of disk space or file descriptors as `Full`. Only for opens and writes, where a
/// shortage loses nothing.
pub(super) fn unless_full<T>(path: &Path, result: io::Result<T>) -> Result<T, JournalError> {
    let path = path.to_path_buf();
    result.map_err(|cause| match is_shortage(&cause) {
        true => JournalError::Full { path, cause },
        false => JournalError::Io { path, cause },
    })
}

/// Makes a file of `len` zeros, not synced.
pub(super) fn fill(disk: &SharedDisk, path: &Path, len: u64) -> io::Result<SharedFile> {
    static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
    let file = disk.open(path, OpenMode::Create)?;
    let mut offset = 0;
    while offset < len {
        let piece = ZEROS.len().min((len - offset) as usize);
        file.write_all_at(&[IoSlice::new(&ZEROS[..piece])], offset)?;
        offset += piece as u64;
    }
    Ok(file)
}

impl JournalFile {
    /// Durably creates a file of `len` zeros. It has a temporary name until it is complete, so a short journal file
    /// always indicates damage.
    pub fn create(disk: &SharedDisk, dir: &Path, sequence: u64, len: u64) -> Result<Self, JournalError> {
        let (path, making) = (path_of(dir, sequence), temporary_path_of(dir, sequence));
        let file = at(&making, fill(disk, &making, len))?;
        at(&making, file.sync_data())?;
        at(&path, disk.rename(&making, &path))?;
        at(dir, disk.sync_dir(dir))?;
        Ok(Self { sequence, path, file, len, unreadable: UnreadableBlocks::default() })
    }

    /// Opens an existing file.
    pub fn open(disk: &dyn Disk, dir: &Path, sequence: u64) -> Result<Self, JournalError> {
        let path = path_of(dir, sequence);
        let file = at(&path, disk.open(&path, OpenMode::ReadWrite))?;
        let len = at(&path, file.size())?;
        Ok(Self { sequence, path, file, len, unreadable: UnreadableBlocks::default() })
    }

    /// Reads the header. [`salvage`](super::salvage) handles files with a bad one.
    ///
    /// # Errors
    /// Fails on an I/O error or if the file ends inside its header.
    pub fn header(&self) -> Result<FoundHeader, JournalError> {
        let mut bytes = [0; FILE_HEADER_LEN as usize];
        if self.len < FILE_HEADER_LEN {
            return Err(JournalError::CutOff { path: self.path.clone(), len: self.len });
        }
        self.read(&mut bytes, 0)?;
        if bytes == [0; FILE_HEADER_LEN as usize] {
            return Ok(FoundHeader::Unused);
        }
        let bad = FoundHeader::Bad(FileHeader::likely_salts(&bytes));
        Ok(FileHeader::decode(&bytes, &self.path)?.map_or(bad, FoundHeader::Whole))
    }
}

/// The result of reading a file header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FoundHeader {
    Whole(FileHeader),
    /// All zeros: the file was preallocated, and no record in it was ever synced.
    Unused,
    /// The header is torn or corrupt. Holds the candidate salts.
    Bad([u64; 2]),
}

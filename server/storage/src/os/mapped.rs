//! Files as memory, for tools that read whole segments. The broker maps nothing: a page that cannot be read kills the
//! process with SIGBUS, and a mapped page can be evicted and read again at any time.
#![allow(unsafe_code, clippy::disallowed_methods, reason = "the one place that maps files")]

use std::{io, ops::Deref, path::Path};

use super::disk::File;

/// A read-only map of a file, or of a part of it, that is never truncated.
#[derive(Debug)]
pub struct MappedFile(memmap2::Mmap);

impl MappedFile {
    /// Maps a range of a file that nobody changes, and reads all its pages. Returns `None` if the file cannot be mapped or
    /// a page cannot be read; an ordinary read then names the cause. Use the bytes at once, while they are in memory.
    pub(crate) fn populated(file: &dyn File, offset: u64, len: usize) -> Option<Self> {
        // SAFETY: the callers hold the lock of the data directory, so no broker writes or truncates the file.
        let map = unsafe { memmap2::MmapOptions::new().offset(offset).len(len).map(&file.as_fd()?) }.ok()?;
        super::platform::calls().populate(&map).then_some(Self(map))
    }

    /// Maps the file as it is now.
    ///
    /// # Errors
    /// It cannot be opened, or its size is not `len`.
    pub fn open(path: &Path, len: u64) -> io::Result<Self> {
        let file = std::fs::File::open(path)?;
        if file.metadata()?.len() != len {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the file does not have the expected size"));
        }
        // SAFETY: callers map only sealed files, which this process never writes or truncates again, and the data
        // directory's lock keeps other brokers away.
        unsafe { memmap2::Mmap::map(&file) }.map(Self)
    }
}

impl Deref for MappedFile {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for MappedFile {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::disk::{Disk, OpenMode, RealDisk};

    /// A page beyond the end raises SIGBUS as a bad sector does.
    #[test]
    fn a_page_that_cannot_be_read_gives_no_map() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("file"), OpenMode::Create).unwrap();
        file.write_all_at(&[io::IoSlice::new(b"tidemark")], 5000).unwrap();
        let can_populate = cfg!(target_os = "linux") && std::env::var_os("TIDEMARK_TEST_PORTABLE").is_none();
        assert_eq!(MappedFile::populated(&*file, 5004, 4).as_deref(), can_populate.then_some(&b"mark"[..]));
        assert!(MappedFile::populated(&*file, 5004, 1 << 20).is_none());
    }
}

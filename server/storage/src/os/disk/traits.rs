//! The contract of a disk. All calls block; page-cache writes are short, syncs are not.

use std::{
    any::Any,
    fmt::Debug,
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    path::Path,
    sync::Arc,
};

/// A shared handle to a disk.
pub type SharedDisk = Arc<dyn Disk>;
/// A file that readers and writers share; it stays readable after it was removed.
pub type SharedFile = Arc<dyn File>;
/// Held while a directory is in use.
pub type DiskLock = Box<dyn Any + Send + Sync>;

/// A handle that reports a file system's write errors from the time it was opened.
pub type SharedFileSystem = Arc<dyn FileSystem>;

/// How to open a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    ReadWrite,
    /// Creates the file, or truncates it if it exists.
    Create,
}

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    /// The last part of the path.
    pub name: String,
    /// Whether it is a directory itself.
    pub is_dir: bool,
    /// The size in bytes, or 0 for a directory.
    pub len: u64,
}

/// Directories, and files by path. A create, rename or remove survives a power cut once its directory was synced.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile>;
    /// Like [`Self::open`] for an existing file, but never waits for the device.
    ///
    /// # Errors
    /// `WouldBlock` if the path is not in the kernel's cache.
    fn open_cached(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        self.open(path, mode)
    }
    /// Returns a handle with which another thread can open what [`Self::open_cached`] could not.
    fn shared(&self) -> Option<SharedDisk> {
        None
    }
    /// Creates a directory and those above it.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Lists a directory, sorted by name.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Renames a file or a directory, replacing a file that has the new name.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Gives a file a second name.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the file system has no hard links.
    #[doc(hidden)]
    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file. Open handles can still read it.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its contents.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the entries of a directory durable.
    ///
    /// # Errors
    /// A failed sync must not be retried.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Opens the file system that holds `path`. The next [`FileSystem::sync`] reports any write that fails from now on.
    ///
    /// # Errors
    /// Returns `Unsupported` if such a failure could go unnoticed. Files must then be synced individually.
    fn file_system(&self, path: &Path) -> io::Result<SharedFileSystem>;
    /// Whether the path names something.
    fn exists(&self, path: &Path) -> bool;
    /// Bytes that can still be written below `path`.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn free_space(&self, path: &Path) -> io::Result<u64>;
    /// The total size of the file system that holds `path`.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn total_space(&self, path: &Path) -> io::Result<u64>;
    /// Identifies the current boot. If it changes, earlier unsynced writes may be lost.
    ///
    /// # Errors
    /// Fails if no boot id is available.
    fn boot_id(&self) -> io::Result<String>;
    /// Takes the lock file at `path` for this process until the guard is dropped.
    ///
    /// # Errors
    /// `WouldBlock` if another process holds it.
    fn lock(&self, path: &Path) -> io::Result<DiskLock>;

    /// Whether the file system can have no further file, however many bytes are free.
    #[doc(hidden)]
    fn lacks_inodes(&self, _: &Path) -> bool {
        false
    }

    /// Returns a text that tells a directory from a copy of it, if the disk has one.
    fn identity(&self, _: &Path) -> Option<String> {
        None
    }

    /// Lets only the owner use a directory, its files and the files that are created in it later.
    ///
    /// # Errors
    /// The process does not own them, or the file system has no modes.
    fn protect(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Creates a directory that is as accessible as `model`.
    ///
    /// # Errors
    /// As [`Self::create_dir_all`].
    fn create_dir_like(&self, path: &Path, _model: &Path) -> io::Result<()> {
        self.create_dir_all(path)
    }
}

/// A whole file system.
pub trait FileSystem: Send + Sync + Debug {
    /// Makes all files and directories durable, waiting for the device only once.
    ///
    /// # Errors
    /// A failed sync must not be retried.
    fn sync(&self) -> io::Result<()>;
    /// Whether the path is on this file system, as opposed to one mounted inside it.
    fn holds(&self, _path: &Path) -> bool {
        true
    }
}

/// One open file. Offsets are absolute: there is no cursor to share.
pub trait File: Send + Sync + Debug {
    /// Reads up to `buf.len()` bytes; 0 at the end.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Like [`Self::read_at`], but never waits for the device.
    ///
    /// # Errors
    /// `WouldBlock` if the first byte is not in the page cache.
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buf, offset)
    }
    /// Writes the parts consecutively into the page cache.
    ///
    /// # Errors
    /// After an I/O error, it is unknown how much was written.
    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// Writes at the end of the file.
    ///
    /// # Errors
    /// A full disk takes a part of the bytes. They are removed, because the offline tools would report them as damage.
    fn append_at(&self, parts: &[IoSlice<'_>], end: u64) -> io::Result<()> {
        // If the bytes cannot be removed either, the next write or startup deals with them.
        self.write_all_at(parts, end).inspect_err(|_| drop(self.set_len(end)))
    }
    /// Makes the file's bytes and length durable.
    ///
    /// # Errors
    /// A failed sync must not be retried, because the kernel may have dropped the unwritten pages.
    fn sync_data(&self) -> io::Result<()>;
    /// Bytes in the file.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn size(&self) -> io::Result<u64>;
    /// Cuts the file or grows it with zeros.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// The modification time in milliseconds since 1970, if available.
    ///
    /// # Errors
    /// Fails on an I/O error.
    fn modified_ms(&self) -> io::Result<Option<i64>> {
        Ok(None)
    }
    /// Asks the kernel to start writing a range back, without waiting.
    fn start_writeback(&self, _offset: u64, _len: u64) {}
    /// The descriptor, for sendfile; a simulated file has none.
    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    /// Reads exactly `buf.len()` bytes.
    ///
    /// # Errors
    /// Fails on an I/O error, or with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, mut buf: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buf.is_empty() {
            match self.read_at(buf, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => {
                    buf = &mut buf[read..];
                    offset += read as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

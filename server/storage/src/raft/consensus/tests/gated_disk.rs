//! A disk that delays syncs or blocks them until a gate opens, so that appends return long before they are durable.

use std::{
    io::{self, IoSlice},
    path::Path,
    sync::Arc,
    time::Duration,
};

use tidemark_system::{Condvar, Mutex};

use super::cluster::SOON;
use crate::os::disk::{DirEntry, Disk, DiskLock, File, OpenMode, SharedFile, SharedFileSystem, sim::SimDisk};

/// Blocks file syncs while it is closed.
#[derive(Debug, Default)]
pub struct Gate {
    closed: Mutex<bool>,
    opened: Condvar,
    delay: Duration,
}

impl Gate {
    pub fn new(delay: Duration) -> Arc<Self> {
        Arc::new(Self { delay, ..Self::default() })
    }

    pub fn close(&self) {
        *self.closed.lock() = true;
    }

    pub fn open(&self) {
        *self.closed.lock() = false;
        self.opened.notify_all();
    }

    #[allow(clippy::disallowed_methods, reason = "the device is slow; nothing waits for it but the sync thread")]
    fn pass(&self) {
        std::thread::sleep(self.delay);
        // The timeout turns a hang into a test failure.
        let (mut closed, began) = (self.closed.lock(), tokio::time::Instant::now());
        while *closed && began.elapsed() < SOON {
            closed = self.opened.wait_timeout(closed, SOON);
        }
    }
}

#[derive(Debug)]
pub struct GatedDisk {
    pub disk: SimDisk,
    pub gate: Arc<Gate>,
}

#[derive(Debug)]
struct GatedFile(SharedFile, Arc<Gate>);

impl Disk for GatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        Ok(Arc::new(GatedFile(self.disk.open(path, mode)?, self.gate.clone())))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }
    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.read_dir(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }
    fn file_system(&self, path: &Path) -> io::Result<SharedFileSystem> {
        self.disk.file_system(path)
    }
    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }
    fn free_space(&self, path: &Path) -> io::Result<u64> {
        self.disk.free_space(path)
    }
    fn total_space(&self, path: &Path) -> io::Result<u64> {
        self.disk.total_space(path)
    }
    fn boot_id(&self) -> io::Result<String> {
        self.disk.boot_id()
    }
    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        self.disk.lock(path)
    }
}

impl File for GatedFile {
    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_cached_at(buf, offset)
    }
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }
    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.0.write_all_at(parts, offset)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.1.pass();
        self.0.sync_data()
    }
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
}

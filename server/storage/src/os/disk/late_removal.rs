//! A disk that frees the space of removed files in the background. Freeing a large file takes long, and a log removes
//! files under its lock.
//!
//! A removal renames the file or directory to `<number>-delete` in one fixed directory, so its own name is gone at
//! once. The owner of that directory removes such entries after a crash.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use super::{DirEntry, Disk, DiskLock, OpenMode, SharedDisk, SharedFile, SharedFileSystem};
use crate::os::{blocking::off_runtime, jobs::Jobs};

/// Wraps a disk.
#[derive(Debug)]
pub(crate) struct LateRemoval {
    disk: SharedDisk,
    dir: PathBuf,
    next_number: AtomicU64,
    jobs: Jobs,
}

type Removal = fn(&SharedDisk, &Path) -> io::Result<()>;

impl LateRemoval {
    /// Returns a disk whose removals run in `jobs`. `dir` holds the files until then.
    pub fn over(disk: SharedDisk, dir: &Path, jobs: &Jobs) -> SharedDisk {
        if jobs.is_inline() {
            return disk;
        }
        Arc::new(Self { disk, dir: dir.to_path_buf(), next_number: AtomicU64::new(0), jobs: jobs.clone() })
    }

    fn remove(&self, path: &Path, removal: Removal) -> io::Result<()> {
        let next = || self.dir.join(format!("{}-delete", self.next_number.fetch_add(1, Ordering::Relaxed)));
        let Some(aside) = std::iter::repeat_with(next).find(|aside| !self.disk.exists(aside)) else { return Ok(()) };
        match self.disk.rename(path, &aside) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(error),
            // The disk is full, or the path is on another file system.
            Err(_) => return off_runtime(|| removal(&self.disk, path)),
        }
        let disk = self.disk.clone();
        self.jobs.spawn(move || match removal(&disk, &aside) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::error!(path = %aside.display(), %error, "cannot delete this file; the next startup will try again");
            }
            _ => {}
        });
        Ok(())
    }
}

#[deny(clippy::missing_trait_methods)]
impl Disk for LateRemoval {
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove(path, |disk, path| disk.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.remove(path, |disk, path| {
            // A power cut must not leave a part of the directory under its old name.
            path.parent().map_or(Ok(()), |above| disk.sync_dir(above))?;
            disk.remove_dir_all(path)
        })
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        self.disk.open(path, mode)
    }

    fn shared(&self) -> Option<SharedDisk> {
        self.disk.shared()
    }

    fn open_cached(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        self.disk.open_cached(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir_all(path)
    }

    fn create_dir_like(&self, path: &Path, model: &Path) -> io::Result<()> {
        self.disk.create_dir_like(path, model)
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.disk.read_dir(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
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

    fn lacks_inodes(&self, path: &Path) -> bool {
        self.disk.lacks_inodes(path)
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

    fn identity(&self, path: &Path) -> Option<String> {
        self.disk.identity(path)
    }

    fn protect(&self, path: &Path) -> io::Result<()> {
        self.disk.protect(path)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.hard_link(from, to)
    }
}

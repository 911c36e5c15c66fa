//! The machine's disk, through rustix and the standard library.

use std::{
    fs,
    io::{self, IoSlice},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt},
    },
    path::Path,
    sync::Arc,
    time::SystemTime,
};

use rustix::fs::FlockOperation;

use super::{DirEntry, Disk, DiskLock, File, FileSystem, OpenMode, SharedDisk, SharedFile, SharedFileSystem};
use crate::os::{
    blocking::{changing, debug_assert_may_wait, expects_stalls},
    boot,
    platform::{self, calls},
};

/// The machine's file systems.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

/// The disk for a broker's data in `dir`.
///
/// # Errors
/// Fails if a requested test disk cannot be created.
pub fn for_broker(dir: &Path) -> io::Result<SharedDisk> {
    #[cfg(feature = "test-hooks")]
    if let Some(disk) = crate::os::test_hooks::disk(dir) {
        return disk;
    }
    let _ = dir;
    Ok(Arc::new(RealDisk))
}

#[derive(Debug)]
struct RealFile(fs::File);

/// An open directory on the file system. The kernel tracks per descriptor which write errors it has reported.
#[derive(Debug)]
struct RealFileSystem(fs::File);

/// Parts that one vectored write takes; the kernel's own bound is 1024 (IOV_MAX).
const PARTS_MAX: usize = 1024;

#[allow(clippy::disallowed_methods, reason = "this module wraps the operating system's API")]
#[deny(clippy::missing_trait_methods)]
impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        let mut options = fs::OpenOptions::new();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::ReadWrite => options.read(true).write(true),
            OpenMode::Create => {
                options.read(true).write(true).create(true).truncate(true).mode(mode_of(path.parent()) & 0o666)
            }
        };
        Ok(RealFile::shared(changing(|| options.open(path))?))
    }

    fn shared(&self) -> Option<SharedDisk> {
        Some(Arc::new(Self))
    }

    fn open_cached(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        match calls().open_cached(path, mode != OpenMode::Read) {
            Some(file) => Ok(RealFile::shared(file?)),
            None => self.open(path, mode),
        }
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        changing(|| fs::create_dir_all(path))
    }

    fn create_dir_like(&self, path: &Path, model: &Path) -> io::Result<()> {
        changing(|| fs::DirBuilder::new().recursive(true).mode(mode_of(Some(model))).create(path))
    }

    fn protect(&self, dir: &Path) -> io::Result<()> {
        let files = fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.path()));
        for path in files.chain([Ok(dir.to_path_buf())]) {
            let path = path?;
            let mode = mode_of(Some(&path));
            if mode & 0o077 != 0 && path.exists() {
                fs::set_permissions(&path, fs::Permissions::from_mode(mode & 0o700))?;
            }
        }
        Ok(())
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            // Do not stat subdirectories, so that a damaged one does not break the listing.
            let is_dir = entry.file_type()?.is_dir();
            let name = entry.file_name().to_string_lossy().into_owned();
            let len = if is_dir { Ok(0) } else { entry.metadata().map(|metadata| metadata.len()) };
            match len {
                // Another thread has renamed or removed the file since it was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                len => entries.push(DirEntry { name, is_dir, len: len? }),
            }
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        changing(|| fs::rename(from, to))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        changing(|| fs::hard_link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        debug_assert_may_wait();
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        debug_assert_may_wait();
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        debug_assert_may_wait();
        fs::File::open(path)?.sync_all()
    }

    fn file_system(&self, path: &Path) -> io::Result<SharedFileSystem> {
        let dir = fs::File::open(path)?;
        match calls().can_sync_file_system(&dir) {
            true => Ok(Arc::new(RealFileSystem(dir))),
            false => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn lacks_inodes(&self, path: &Path) -> bool {
        // A file system without a fixed number of inodes reports none.
        rustix::fs::statvfs(path).is_ok_and(|stat| stat.f_files > 0 && stat.f_favail == 0)
    }

    fn total_space(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn identity(&self, path: &Path) -> Option<String> {
        // A file system soon reuses the number of a deleted inode.
        let found = fs::metadata(path).ok()?;
        let created = found.created().ok().and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        Some(format!("{}-{}", found.ino(), created.unwrap_or_default().as_nanos()))
    }

    fn boot_id(&self) -> io::Result<String> {
        boot::id()
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        let file = fs::OpenOptions::new().read(true).write(true).create(true).truncate(false).open(path)?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(file))
    }
}

/// Returns the permission bits of a file, or all of them if there is no such file.
fn mode_of(path: Option<&Path>) -> u32 {
    path.and_then(|path| path.metadata().ok()).map_or(0o777, |metadata| metadata.mode() & 0o777)
}

#[deny(clippy::missing_trait_methods)]
impl FileSystem for RealFileSystem {
    fn sync(&self) -> io::Result<()> {
        debug_assert_may_wait();
        calls().sync_file_system(&self.0)
    }

    fn holds(&self, path: &Path) -> bool {
        let here = self.0.metadata().map(|metadata| metadata.dev());
        path.metadata().is_ok_and(|metadata| here.is_ok_and(|here| here == metadata.dev()))
    }
}

impl RealFile {
    fn shared(file: fs::File) -> SharedFile {
        // Otherwise a read changes the file's inode, and can hang like a write.
        if expects_stalls() {
            calls().keep_access_time(&file);
        }
        Arc::new(Self(file))
    }

    fn write_parts(&self, parts: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        if let [part] = parts {
            return self.0.write_all_at(part, offset);
        }
        for parts in parts.chunks(PARTS_MAX) {
            let wanted: usize = parts.iter().map(|part| part.len()).sum();
            let mut written = retry(|| Ok(rustix::io::pwritev(&self.0, parts, offset)?))?;
            let mut skip = written;
            if written < wanted {
                for part in parts {
                    let rest = part.get(skip..).unwrap_or_default();
                    self.0.write_all_at(rest, offset + written as u64)?;
                    written += rest.len();
                    skip = skip.saturating_sub(part.len());
                }
            }
            offset += wanted as u64;
        }
        Ok(())
    }
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        calls().read_cached_at(&self.0, buf, offset).unwrap_or_else(|| self.read_at(buf, offset))
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        changing(|| self.write_parts(parts, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        debug_assert_may_wait();
        platform::sync_data(&self.0)
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        changing(|| self.0.set_len(len))
    }

    fn modified_ms(&self) -> io::Result<Option<i64>> {
        let since_1970 = self.0.metadata()?.modified()?.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Ok(i64::try_from(since_1970.as_millis()).ok())
    }

    fn start_writeback(&self, offset: u64, len: u64) {
        changing(|| calls().start_writeback(&self.0, offset, len));
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}

fn retry<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "this is the real disk")]
    fn a_listing_succeeds_while_a_file_is_renamed() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["a", "b"].map(|name| dir.path().join(name));
        fs::write(&paths[0], "").unwrap();
        let renaming = std::thread::spawn(move || {
            (0..10_000).try_for_each(|turn| fs::rename(&paths[turn % 2], &paths[1 - turn % 2]))
        });
        while !renaming.is_finished() {
            assert_eq!(RealDisk.read_dir(dir.path()).map(drop).map_err(|error| error.kind()), Ok(()));
        }
        renaming.join().unwrap().unwrap();
    }

    #[test]
    fn an_unknown_file_system_is_not_synced_as_a_whole() {
        let refused = RealDisk.file_system(Path::new("/dev")).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::Unsupported);
    }

    /// A partition's directory may be on another disk.
    #[test]
    #[allow(clippy::disallowed_methods, reason = "this is the real disk")]
    fn a_file_system_recognises_its_own_paths() {
        let dir = tempfile::tempdir().unwrap();
        let here = RealFileSystem(fs::File::open(dir.path()).unwrap());
        assert!(here.holds(dir.path()) && !here.holds(Path::new("/dev")) && !here.holds(&dir.path().join("gone")));
    }
}

//! An in-memory disk for volatile logs (`tidemark.storage=volatile`). Syncs do nothing. For fault injection, see `sim`.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemark_system::{Mutex, RwLock};

use super::{DirEntry, Disk, DiskLock, File, FileSystem, OpenMode, SharedDisk, SharedFile, SharedFileSystem};

/// Directories are implied by the files in them.
#[derive(Debug, Default)]
pub struct MemoryDisk(Mutex<BTreeMap<PathBuf, Arc<MemoryFile>>>);

#[derive(Debug, Default)]
struct MemoryFile(RwLock<Vec<u8>>);

impl MemoryDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }
}

#[deny(clippy::missing_trait_methods)]
impl Disk for MemoryDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        let mut files = self.0.lock();
        if mode == OpenMode::Create {
            files.insert(path.to_path_buf(), Arc::default());
        }
        files.get(path).cloned().map(|file| file as SharedFile).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn create_dir_all(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn read_dir(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let files = self.0.lock();
        let below = files.iter().filter(|(name, _)| name.parent() == Some(path));
        let entry = |(name, file): (&PathBuf, &Arc<MemoryFile>)| DirEntry {
            name: name.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            is_dir: false,
            len: file.size().unwrap_or(0),
        };
        Ok(below.map(entry).collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut files = self.0.lock();
        let moved: Vec<PathBuf> = files.keys().filter(|name| name.starts_with(from)).cloned().collect();
        for name in moved {
            let target = match name.strip_prefix(from) {
                Ok(rest) if !rest.as_os_str().is_empty() => to.join(rest),
                _ => to.to_path_buf(),
            };
            if let Some(file) = files.remove(&name) {
                files.insert(target, file);
            }
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.lock().remove(path).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.lock().retain(|name, _| !name.starts_with(path));
        Ok(())
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn file_system(&self, _path: &Path) -> io::Result<SharedFileSystem> {
        Ok(Arc::new(Self::new()))
    }

    fn exists(&self, path: &Path) -> bool {
        self.0.lock().contains_key(path)
    }

    fn free_space(&self, _path: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    fn lacks_inodes(&self, _: &Path) -> bool {
        false
    }

    fn total_space(&self, _path: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    /// There is no boot id, because the data does not outlive the process.
    fn boot_id(&self) -> io::Result<String> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn lock(&self, _path: &Path) -> io::Result<DiskLock> {
        Ok(Box::new(()))
    }

    fn open_cached(&self, path: &Path, mode: OpenMode) -> io::Result<SharedFile> {
        self.open(path, mode)
    }

    fn shared(&self) -> Option<SharedDisk> {
        None
    }

    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn identity(&self, _: &Path) -> Option<String> {
        None
    }

    fn protect(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn create_dir_like(&self, path: &Path, _model: &Path) -> io::Result<()> {
        self.create_dir_all(path)
    }
}

#[deny(clippy::missing_trait_methods)]
impl FileSystem for MemoryDisk {
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn holds(&self, _path: &Path) -> bool {
        true
    }
}

impl File for MemoryFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = self.0.read();
        let rest = usize::try_from(offset).ok().and_then(|offset| bytes.get(offset..)).unwrap_or_default();
        let len = rest.len().min(buf.len());
        buf[..len].copy_from_slice(&rest[..len]);
        Ok(len)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut bytes = self.0.write();
        let mut at = offset as usize;
        for part in parts {
            let end = at + part.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[at..end].copy_from_slice(part);
            at = end;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.read().len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.write().resize(len as usize, 0);
        Ok(())
    }
}

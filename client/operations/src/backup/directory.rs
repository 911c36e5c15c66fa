//! The directory with the backups of one cluster. Only its owner can enter it. `prune` deletes from it.

use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions, TryLockError},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use tidemark_store::{sync_file, sync_folder};
use tidemark_system::Mutex;

use super::{Manifest, Progress, data_file::DataFile, manifest::OTHERS};
use crate::{
    OperationError,
    error::{Result, refused},
};

pub(super) const DATA: &str = "data";
/// This file also shows that the directory is meant for backups.
pub(super) const LOCK: &str = "tidemark-backup.lock";
/// A backup begins by creating this file, which becomes its manifest.
const UNFINISHED: &str = "unfinished";

/// An open directory. One process may write to it, or any number may read it.
#[derive(Debug)]
pub struct Directory {
    pub(super) path: PathBuf,
    _lock: File,
    /// The files that have been found intact, each with the length that was read. Backups share most of them.
    verified: Mutex<BTreeSet<(u64, u64)>>,
}

pub(super) fn failed(path: &Path, cause: &io::Error) -> OperationError {
    refused(format!("{}: {cause}", path.display()), "check the path, its owner and its free space")
}

pub(super) fn names(path: &Path) -> Result<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    fs::read_dir(path).and_then(|all| all.map(name).collect()).map_err(|cause| failed(path, &cause))
}

pub(super) fn make_private(directory: &Path) -> io::Result<()> {
    // A network share has the mode of its mount, and may refuse to change it.
    if fs::metadata(directory)?.permissions().mode() & 0o777 != 0o700 {
        fs::set_permissions(directory, Permissions::from_mode(0o700))?;
    }
    if fs::metadata(directory)?.permissions().mode() & 0o077 != 0 {
        return Err(io::Error::other("its file system cannot keep other users out, and a backup has secrets"));
    }
    Ok(())
}

fn private_file(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

impl Directory {
    /// Opens a directory for reading.
    ///
    /// # Errors
    /// It cannot be read, or a backup is being written.
    pub fn open(path: &Path) -> Result<Self> {
        // A copy of the directory may lack the empty file.
        let lock = File::open(path.join(LOCK)).or_else(|_| File::open(path));
        Self::locked(path, lock, File::try_lock_shared)
    }

    /// Opens or creates a directory for the next backup.
    pub(super) fn prepare(path: &Path) -> Result<Self> {
        fs::create_dir_all(path).map_err(|cause| failed(path, &cause))?;
        let present = names(path)?;
        if let Some(other) =
            present.iter().find(|name| *name != "lost+found" && !present.iter().any(|name| name == LOCK))
        {
            return Err(refused(
                format!("{} has no backups, but other files such as {other}", path.display()),
                "name a new or empty directory",
            ));
        }
        let restrict = || {
            make_private(path)?;
            let lock = private_file(&path.join(LOCK))?;
            fs::create_dir_all(path.join(DATA)).map(|()| lock)
        };
        Self::locked(path, restrict(), File::try_lock)
    }

    fn locked(path: &Path, lock: io::Result<File>, take: fn(&File) -> Result<(), TryLockError>) -> Result<Self> {
        let lock = lock.map_err(|cause| failed(path, &cause))?;
        match take(&lock) {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: lock, verified: Mutex::default() }),
            Err(TryLockError::WouldBlock) => {
                Err(refused(format!("another backup command is using {}", path.display()), "wait until it has ended"))
            }
            Err(TryLockError::Error(cause)) => Err(failed(path, &cause)),
        }
    }

    pub(super) fn data_path(&self, number: u64) -> PathBuf {
        self.path.join(DATA).join(format!("{number:016x}.log"))
    }

    pub(super) fn manifest_path(&self, number: u32) -> PathBuf {
        self.path.join(format!("{number:06}.manifest"))
    }

    /// Returns whether the last attempt has not completed its backup.
    pub fn was_interrupted(&self) -> bool {
        self.path.join(UNFINISHED).exists()
    }

    /// Returns the numbers of the backups in ascending order.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn numbers(&self) -> Result<Vec<u32>> {
        let mut numbers: Vec<u32> =
            names(&self.path)?.iter().filter_map(|name| name.strip_suffix(".manifest")?.parse().ok()).collect();
        numbers.sort();
        Ok(numbers)
    }

    /// Reads the manifest of one backup, or of the newest.
    ///
    /// # Errors
    /// There is none, or it is damaged.
    pub fn manifest(&self, number: Option<u32>) -> Result<Manifest> {
        let none =
            || refused(format!("{} has no complete backup", self.path.display()), "`tidemark backup create` makes one");
        let path = self.manifest_path(number.or(self.numbers()?.pop()).ok_or_else(none)?);
        let bytes = fs::read(&path).map_err(|cause| refused(format!("{}: {cause}", path.display()), OTHERS))?;
        Manifest::decode(&bytes).map_err(|what| refused(format!("{} {what}", path.display()), OTHERS))
    }

    /// Reads every byte of a backup.
    ///
    /// # Errors
    /// A file is missing or damaged.
    pub fn verify(&self, manifest: &Manifest, progress: Progress<'_>) -> Result {
        let check = |file: &DataFile| {
            if !self.verified.lock().contains(&(file.number, file.bytes)) {
                file.verify(self, progress)?;
                self.verified.lock().insert((file.number, file.bytes));
            }
            Ok(())
        };
        for topic in &manifest.topics {
            for (index, partition) in topic.partitions.iter().enumerate() {
                if let Err(OperationError::Refused { cause, next }) = partition.files.iter().try_for_each(check) {
                    return Err(refused(
                        format!("backup {}, partition {}-{index}: {cause}", manifest.number, topic.name),
                        &next,
                    ));
                }
            }
        }
        Ok(())
    }

    pub(super) fn begin(&self) -> Result<File> {
        private_file(&self.path.join(UNFINISHED)).map_err(|cause| failed(&self.path, &cause))
    }

    /// Gives the manifest its name once everything is on the disk. The last backup has `synced` the files with these
    /// numbers and lengths.
    pub(super) fn complete(&self, mut file: File, manifest: &Manifest, synced: &BTreeSet<(u64, u64)>) -> Result {
        let mut steps = || {
            file.write_all(manifest.encode().as_bytes())?;
            // This one call is faster than many, and leaves little to the syncs below.
            #[cfg(target_os = "linux")]
            match rustix::fs::syncfs(&file) {
                Err(error) if tidemark_store::is_unsupported(&error.into()) => {}
                result => result?,
            }
            let written = manifest.files().filter(|file| !synced.contains(&(file.number, file.bytes)));
            for data in written {
                sync_file(&File::open(self.data_path(data.number))?)?;
            }
            sync_folder(&self.path.join(DATA))?;
            sync_file(&file)?;
            if self.manifest_path(manifest.number).exists() {
                return Err(io::Error::other(format!("another backup {} was copied here meanwhile", manifest.number)));
            }
            fs::rename(self.path.join(UNFINISHED), self.manifest_path(manifest.number))?;
            sync_folder(&self.path)
        };
        steps().map_err(|cause| failed(&self.path, &cause))
    }
}

/// Shortens a file to at most this size, and deletes it if that is 0.
pub(super) fn cut(path: &Path, bytes: u64) -> Result {
    let result = match fs::metadata(path) {
        Ok(_) if bytes == 0 => fs::remove_file(path),
        Ok(found) if found.len() > bytes => File::options().write(true).open(path).and_then(|file| file.set_len(bytes)),
        Err(cause) if cause.kind() != io::ErrorKind::NotFound => Err(cause),
        _ => Ok(()),
    };
    result.map_err(|cause| failed(path, &cause))
}

//! Objects as files below one directory, which several processes may share. Every function here blocks.
//!
//! A write fills a hidden file at the top, syncs it and then gives it its name. The writer holds a lock on that file, so
//! one without a lock was left by a killed process.

use std::{
    fs::{self, DirBuilder, File, Permissions, TryLockError},
    io::{
        self,
        ErrorKind::{AlreadyExists, NotADirectory, NotFound},
        Write,
    },
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Weak,
    time::Duration,
};

use tempfile::NamedTempFile;
use tidemark_system::Mutex;
use tokio::time::Instant;

use crate::{ErrorKind, Listing, Object, StoreError, limits::check_size, progress::Progress, sync_file};

const PARTIAL: &str = ".tidemark-partial-";
/// Each piece counts as progress. It is synced by itself, because one sync of a whole object could look like a stall.
const PIECE_BYTES: usize = 4 << 20;
const SWEEP_INTERVAL: Duration = Duration::from_secs(3600);
const ATTEMPTS_MAX: usize = 20;

#[derive(Debug, Clone, Copy)]
pub(super) enum IfTaken {
    Replace,
    Fail,
}

#[derive(Debug)]
pub(super) struct Tree {
    root: PathBuf,
    next_sweep: Mutex<Option<Instant>>,
}

impl Tree {
    pub fn new(root: PathBuf) -> Self {
        Self { root, next_sweep: Mutex::default() }
    }

    pub fn write(&self, name: &str, body: &[u8], if_taken: IfTaken, caller: &Weak<Progress>) -> io::Result<()> {
        check_size(body.len() as u64).map_err(io::Error::other)?;
        self.sweep();
        let path = self.root.join(name);
        let attempt = || publish(self.fill(body, caller)?, &path, if_taken);
        let mut result = attempt();
        // A deletion may remove the folder while it is still empty, and a sweep the file before it is locked.
        for _ in 1..ATTEMPTS_MAX {
            match &result {
                Err(error) if matches!(error.kind(), NotFound | AlreadyExists) => result = attempt(),
                _ => break,
            }
        }
        let is_written = result?;
        // Another writer may have created these folders or this object without having synced them yet.
        self.folders_above(&path).try_for_each(sync_folder)?;
        if is_written { Ok(()) } else { Err(io::Error::other(StoreError::new(ErrorKind::Exists, "it exists already"))) }
    }

    fn fill(&self, body: &[u8], caller: &Weak<Progress>) -> io::Result<NamedTempFile> {
        self.create_root()?;
        let mut builder = tempfile::Builder::new();
        let file = builder
            .prefix(PARTIAL)
            .rand_bytes(16)
            .permissions(Permissions::from_mode(0o666))
            .tempfile_in(&self.root)?;
        // On a file system without locks, a sweep goes by the file's age.
        let _ = file.as_file().try_lock();
        for (index, piece) in body.chunks(PIECE_BYTES).enumerate() {
            if index > 0 {
                sync_file(file.as_file())?;
            }
            advance(caller)?;
            file.as_file().write_all(piece)?;
        }
        sync_file(file.as_file())?;
        advance(caller)?;
        Ok(file)
    }

    /// A new store is private, because backups hold keys. An existing directory keeps its permissions.
    fn create_root(&self) -> io::Result<()> {
        let missing = self.root.ancestors().take_while(|folder| !folder.exists()).count();
        if missing > 0 {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.root)?;
        }
        self.root.ancestors().skip(1).take(missing).try_for_each(sync_folder)
    }

    /// Removes what killed writers have left, at the first write and then once an hour. A failure only leaves it there.
    fn sweep(&self) {
        {
            let (mut next, now) = (self.next_sweep.lock(), Instant::now());
            if next.is_some_and(|next| now < next) {
                return;
            }
            *next = Some(now + SWEEP_INTERVAL);
        }
        let entries = fs::read_dir(&self.root).into_iter().flatten().map_while(Result::ok);
        for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PARTIAL)) {
            let Ok(file) = File::options().write(true).open(entry.path()) else { continue };
            let age = || file.metadata().ok()?.modified().ok()?.elapsed().ok();
            let is_left = match file.try_lock() {
                Ok(()) => true,
                Err(TryLockError::WouldBlock) => false,
                Err(TryLockError::Error(_)) => age().is_some_and(|age| age > SWEEP_INTERVAL),
            };
            if is_left {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    pub fn read(&self, name: &str, range: Option<Range<u64>>, caller: &Weak<Progress>) -> io::Result<Vec<u8>> {
        let missing = || io::Error::other(StoreError::new(ErrorKind::Missing, "it does not exist"));
        let file = if_present(File::open(self.root.join(name)))?.ok_or_else(missing)?;
        let size = Some(file.metadata()?).filter(fs::Metadata::is_file).ok_or_else(missing)?.len();
        let range = range.unwrap_or(0..size);
        if range.end > size || range.start > range.end {
            return Err(io::Error::other(StoreError::too_short(range.end)));
        }
        check_size(range.end - range.start).map_err(io::Error::other)?;
        let mut body = vec![0; (range.end - range.start) as usize];
        for (piece, position) in body.chunks_mut(PIECE_BYTES).zip(range.step_by(PIECE_BYTES)) {
            advance(caller)?;
            file.read_exact_at(piece, position)?;
        }
        Ok(body)
    }

    pub fn list(&self, folder: &str, caller: &Weak<Progress>) -> io::Result<Listing> {
        let mut listing = Listing::default();
        for entry in if_present(fs::read_dir(self.root.join(folder)))?.into_iter().flatten() {
            advance(caller)?;
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            match if_present(fs::metadata(entry.path()))? {
                Some(found) if found.is_dir() => listing.folders.push(name),
                Some(found) if !name.starts_with(PARTIAL) => {
                    let written_ms = found.mtime().saturating_mul(1000).saturating_add(found.mtime_nsec() / 1_000_000);
                    listing.objects.push(Object { name, bytes: found.len(), written_ms });
                }
                _ => {}
            }
        }
        Ok(listing.sorted())
    }

    pub fn delete(&self, name: &str) -> io::Result<()> {
        let path = self.root.join(name);
        if_present(fs::remove_file(&path))?;
        let remains = |folder: &&Path| *folder == self.root || if_present(fs::remove_dir(folder)).is_err();
        self.folders_above(&path).find(remains).map_or(Ok(()), sync_folder)
    }

    /// Returns the folders from that of `path` up to the store's own.
    fn folders_above<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.root))
    }
}

/// Gives a file its name, and returns false if the name is taken and must not be replaced.
fn publish(file: NamedTempFile, path: &Path, if_taken: IfTaken) -> io::Result<bool> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let result = match if_taken {
        IfTaken::Replace => file.persist(path),
        IfTaken::Fail => file.persist_noclobber(path),
    };
    match result {
        Ok(_) => Ok(true),
        Err(failed) if failed.error.kind() == AlreadyExists => Ok(false),
        Err(failed) => Err(failed.error),
    }
}

/// Reports progress, and fails if nobody waits for the result any more.
fn advance(caller: &Weak<Progress>) -> io::Result<()> {
    caller.upgrade().map(|progress| progress.advance()).ok_or_else(|| io::Error::other("the request was cancelled"))
}

/// A folder that is gone was emptied by a deletion, which syncs the folder above it.
fn sync_folder(path: &Path) -> io::Result<()> {
    if_present(crate::sync_folder(path)).map(drop)
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

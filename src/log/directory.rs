//! Identifies a data or partition directory and locks it, so that the files of a running broker are never touched.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemark_server::{
    log,
    os::disk::{Disk, DiskLock, OpenMode, RealDisk, SharedDisk},
};

use crate::{failure::Failure, output};

const META: &str = "meta.properties";
const JOURNAL: &str = "journal";
/// A data directory at the root of a file system has this directory, which only root may read.
const LOST_AND_FOUND: &str = "lost+found";

/// A locked directory with logs.
pub(super) struct Directory {
    pub disk: SharedDisk,
    /// The enclosing data directory with `meta.properties` and the journal, if there is one.
    pub data_dir: Option<PathBuf>,
    /// Directories with segments.
    pub partitions: Vec<PathBuf>,
    /// Whether the user named the data directory rather than one partition.
    pub whole: bool,
    pub lock: Option<DiskLock>,
}

impl Directory {
    /// Identifies `dir` and locks it.
    pub(super) fn open(dir: &Path) -> Result<Self, Failure> {
        let disk: SharedDisk = Arc::new(RealDisk);
        let unreadable = |cause: io::Error| {
            Failure::new(format!("{}: {cause}", dir.display())).next("name a data directory, or one partition in it")
        };
        let entries = disk.read_dir(dir).map_err(unreadable)?;
        let dir = absolute(dir);
        if disk.exists(&dir.join(META)) {
            let lock = lock(&*disk, &dir)?;
            let mut partitions = Vec::new();
            for entry in
                entries.iter().filter(|entry| entry.is_dir && ![JOURNAL, LOST_AND_FOUND].contains(&&*entry.name))
            {
                let path = dir.join(&entry.name);
                if has_segments(&*disk, &path)? {
                    partitions.push(path);
                }
            }
            return Ok(Self { disk, data_dir: Some(dir), partitions, whole: true, lock });
        }
        if !has_segments(&*disk, &dir)? {
            return Err(Failure::new(format!("{} holds neither {META} nor segments (*.log)", dir.display()))
                .next("name a data directory, or one partition in it"));
        }
        let data_dir = dir.parent().filter(|above| disk.exists(&above.join(META))).map(Path::to_path_buf);
        let lock = data_dir.as_deref().map(|above| lock(&*disk, above)).transpose()?.flatten();
        Ok(Self { disk, data_dir, partitions: vec![dir], whole: false, lock })
    }

    /// Returns the journal's directory, if it exists.
    pub(super) fn journal(&self) -> Option<PathBuf> {
        self.data_dir.as_ref().map(|dir| dir.join(JOURNAL)).filter(|path| self.disk.exists(path))
    }

    /// Reads the broker id from `meta.properties`.
    pub(super) fn node_id(&self) -> Result<i32, Failure> {
        let path = self.data_dir.as_deref().unwrap_or(Path::new("")).join(META);
        let wrong = |cause: String| {
            Failure::new(format!("{}: {cause}", path.display()))
                .next("restore the file from a copy; the logs beside it are untouched")
        };
        let file = self.disk.open(&path, OpenMode::Read).map_err(|cause| wrong(cause.to_string()))?;
        let mut bytes = vec![0; file.size().map_or(0, |size| size.min(64 * 1024)) as usize];
        file.read_exact_at(&mut bytes, 0).map_err(|cause| wrong(cause.to_string()))?;
        let pairs = tidemark_properties::parse(&bytes).map_err(|cause| wrong(cause.to_string()))?;
        let id = pairs.iter().find(|pair| pair.key == "node.id").and_then(|pair| pair.value.parse().ok());
        id.ok_or_else(|| wrong("it has no node.id".to_owned()))
    }
}

/// The path must be absolute, so that its parent can be found.
fn absolute(dir: &Path) -> PathBuf {
    std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf())
}

fn has_segments(disk: &dyn Disk, dir: &Path) -> Result<bool, Failure> {
    log::segments_in(disk, dir).map(|bases| !bases.is_empty()).map_err(Failure::new)
}

/// Takes the broker's lock. A read-only directory is inspected without it.
fn lock(disk: &dyn Disk, dir: &Path) -> Result<Option<DiskLock>, Failure> {
    match disk.lock(&dir.join(".lock")) {
        Ok(lock) => Ok(Some(lock)),
        Err(cause) if cause.kind() == io::ErrorKind::WouldBlock => {
            Err(Failure::new(format!("data directory {} is in use by a running broker", dir.display()))
                .next("stop the broker, or copy the partition's directory elsewhere and look at the copy"))
        }
        Err(cause) if matches!(cause.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem) => {
            output::note(&format!("{} cannot be written: continuing without its lock", dir.display()));
            Ok(None)
        }
        Err(cause) => Err(Failure::new(format!("{}: {cause}", dir.join(".lock").display()))),
    }
}

/// Returns a partition's name for display.
pub(super) fn name(dir: &Path) -> String {
    dir.file_name().map_or_else(|| dir.display().to_string(), |name| name.to_string_lossy().into_owned())
}

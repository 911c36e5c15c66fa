//! Writes a file under a hidden name, and gives it its own name once it is complete and on the disk.

use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind, Write},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use tempfile::{Builder, NamedTempFile};
use tidemark_store::{sync_file, sync_folder};

use crate::failure::Failure;

const PREFIX: &str = ".tidemark-export-";

/// Returns a function that names the file in an error.
pub fn failed(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |cause| Failure::new(format!("{}: {cause}", path.display()))
}

pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// A file that is deleted unless it is published. Its lock tells other exports that it is in use.
pub struct Draft(NamedTempFile);

impl Draft {
    pub fn create(directory: &Path) -> io::Result<Self> {
        loop {
            let file =
                Builder::new().prefix(PREFIX).permissions(Permissions::from_mode(0o666)).tempfile_in(directory)?;
            // Without locks, nobody deletes the file either. Before the lock, somebody may have.
            if file.as_file().lock().is_err() || file.path().exists() {
                return Ok(Self(file));
            }
        }
    }

    /// Creates the draft for one file, with the permissions of the file that it will replace.
    pub fn beside(path: &Path) -> io::Result<Self> {
        Self::delete_abandoned(parent(path));
        let draft = Self::create(parent(path))?;
        let own = draft.0.as_file().metadata()?.permissions();
        // A file system without permissions shows the same ones for all files, and may refuse to set them.
        if let Some(earlier) = fs::metadata(path).ok().filter(|earlier| earlier.permissions() != own) {
            draft.0.as_file().set_permissions(earlier.permissions())?;
        }
        Ok(draft)
    }

    /// Deletes the drafts of exports that were killed.
    pub fn delete_abandoned(directory: &Path) {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
            if let Some(_locked) = File::open(entry.path()).ok().filter(|file| file.try_lock().is_ok()) {
                // Another export may have deleted it.
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    /// Gives the file its name, in place of any other file.
    pub fn replace(self, path: &Path) -> io::Result<()> {
        sync_file(self.0.as_file())?;
        self.0.persist(path)?;
        sync_folder(parent(path))
    }

    /// Gives the file its name. Returns false if another file has that.
    pub fn publish(self, path: &Path) -> io::Result<bool> {
        sync_file(self.0.as_file())?;
        let is_published = match self.0.persist_noclobber(path) {
            Err(taken) if taken.error.kind() == ErrorKind::AlreadyExists => false,
            published => published.map(|_| true)?,
        };
        sync_folder(parent(path)).map(|()| is_published)
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.as_file().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Creates a directory with its parents, so that they survive a power cut.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    let missing = path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).count();
    fs::create_dir_all(path)?;
    path.ancestors().take(missing).try_for_each(|created| sync_folder(parent(created)))
}

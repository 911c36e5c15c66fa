//! Reads and writes the files of a certificate directory. Only their owner can read them.

#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown},
    path::Path,
};

use crate::failure::Failure;

pub(super) fn read(path: &Path) -> Result<String, Failure> {
    let text = fs::read_to_string(path).map(|text| text.trim_start_matches('\u{feff}').to_owned());
    text.map_err(|cause| Failure::new(format!("cannot read {}: {cause}", path.display())))
}

/// Replaces a file atomically, so that a running broker never loads half of a certificate.
pub fn write(dir: &Path, name: &str, text: &str) -> Result<(), Failure> {
    let (path, temporary) = (dir.join(name), dir.join(format!(".{name}.{}.tmp", std::process::id())));
    let replace = || -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        // When root renews a certificate, the broker's user must still be able to read it.
        if let Ok(previous) = path.metadata() {
            fchown(&file, Some(previous.uid()), None)?;
        }
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(dir)?.sync_all()
    };
    replace().map_err(|cause| {
        let _ = fs::remove_file(&temporary);
        Failure::new(format!("cannot write {}: {cause}", path.display()))
    })
}

pub(super) fn remove(path: &Path) -> Result<(), Failure> {
    fs::remove_file(path).map_err(|cause| Failure::new(format!("cannot remove {}: {cause}", path.display())))
}

/// Waits for an exclusive lock on a directory. Dropping the result releases it.
pub(super) fn lock(dir: &Path) -> io::Result<File> {
    let file = File::open(dir)?;
    file.lock()?;
    Ok(file)
}

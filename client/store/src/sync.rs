//! Syncs files and folders as far as their file system can. Network file systems such as SMB lack some of the calls.
#![allow(clippy::disallowed_methods, reason = "these are the user's files, not a broker's data")]

use std::{fs::File, io, path::Path};

use rustix::io::{Errno, retry_on_intr};

/// Whether a file system lacks a call. A call that has failed to write gives other errors.
pub fn is_unsupported(error: &io::Error) -> bool {
    let codes = [Errno::INVAL, Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOTTY, Errno::NOSYS];
    Errno::from_io_error(error).is_some_and(|code| codes.contains(&code))
}

/// Syncs a file. On macOS, that is `F_FULLFSYNC` if the file system has it, and otherwise a plain `fsync`.
///
/// # Errors
/// The sync has failed, or the file system has none at all.
pub fn sync_file(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if is_unsupported(&error) => Ok(retry_on_intr(|| rustix::fs::fsync(file))?),
        result => result,
    }
}

/// Syncs the names in a folder, unless its file system leaves that to its server.
///
/// # Errors
/// The folder cannot be opened, or the sync has failed.
pub fn sync_folder(path: &Path) -> io::Result<()> {
    match sync_file(&File::open(path)?) {
        Err(error) if is_unsupported(&error) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    #[cfg(target_os = "linux")]
    fn only_a_folder_may_go_without_a_sync() {
        super::sync_folder("/proc".as_ref()).unwrap();
        super::sync_file(&std::fs::File::open("/proc/version").unwrap()).unwrap_err();
    }
}

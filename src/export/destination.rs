//! Decides how the path of `--output` is written: replaced as a whole, or written directly.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use tidemark_export::draft::parent;
use tidemark_server::os::platform::DESCRIPTORS;

/// What a path leads to.
pub(super) enum Destination {
    /// The command's own stdout, which then takes nothing but the table.
    Stdout,
    /// A device, a pipe, or a file that the shell has opened.
    Stream(PathBuf),
    /// A regular file, which need not exist. Links to it stay as they are.
    File(PathBuf),
}

impl Destination {
    pub fn of(path: &Path) -> io::Result<Self> {
        // The kernel refuses a loop of links here.
        let is_regular = match fs::metadata(path) {
            Err(missing) if missing.kind() == ErrorKind::NotFound => true,
            found => found?.is_file(),
        };
        let (descriptors, mut target) = (fs::canonicalize(DESCRIPTORS).ok(), path.to_owned());
        while let Ok(directory) = parent(&target).canonicalize() {
            if Some(&directory) == descriptors.as_ref() {
                return Ok(if target.ends_with("1") { Self::Stdout } else { Self::Stream(target) });
            }
            let Ok(next) = fs::read_link(&target) else { break };
            target = directory.join(next);
        }
        Ok(if is_regular { Self::File(target) } else { Self::Stream(target) })
    }
}

/// Opens a [`Destination::Stream`] without removing what it has.
pub(super) fn open_stream(path: &Path) -> io::Result<File> {
    File::options().append(true).open(path)
}

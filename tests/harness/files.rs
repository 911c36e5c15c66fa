//! Lists, copies and damages the files of a broker.

use std::{os::unix::fs::FileExt, path::Path};

/// Copies all that is in a directory.
///
/// # Panics
/// If anything cannot be read or written.
pub fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (path, copied) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy_dir(&path, &copied);
        } else {
            std::fs::copy(&path, &copied).unwrap();
        }
    }
}

/// Copies a data directory so that its broker cannot tell, and therefore uses its leader epochs again.
///
/// # Panics
/// As [`copy_dir`].
pub fn copy_unnoticed(from: &Path, to: &Path) {
    copy_dir(from, to);
    let boot = std::fs::read_to_string(to.join("boot.properties")).unwrap();
    let kept: String = boot.split_inclusive('\n').filter(|line| !line.starts_with("directory.id=")).collect();
    std::fs::write(to.join("boot.properties"), kept).unwrap();
    let _ = std::fs::remove_file(to.join("clock.properties"));
}

/// Flips bits of one byte in place, so that a process that has the file open sees it.
pub fn flip(path: &Path, position: usize) {
    let (file, mut byte) = (std::fs::File::options().read(true).write(true).open(path).unwrap(), [0]);
    file.read_exact_at(&mut byte, position as u64).unwrap();
    file.write_all_at(&[byte[0] ^ 0x41], position as u64).unwrap();
}

/// The files in a directory with this suffix, sorted by name.
pub fn files(dir: &Path, suffix: &str) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = entries.filter(|path| path.to_str().unwrap().ends_with(suffix)).collect();
    found.sort();
    found
}

/// The size of the segments in a directory. A file that is deleted meanwhile counts as empty.
pub fn segment_bytes(dir: &Path) -> u64 {
    files(dir, ".log").iter().map(|file| file.metadata().map_or(0, |known| known.len())).sum()
}

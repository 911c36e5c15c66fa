//! Copies data directories, so that tests can restore an earlier state.

use std::path::Path;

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

//! The limit on open files, and how many replicas it allows.

use rustix::process::{Resource, getrlimit, setrlimit};

use super::platform;

/// Raises the soft limit to the hard one. Returns the limit in force, or `None` where there is none.
pub fn raise_limit() -> Option<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = hard_limit();
    // This fails only if the hard limit exceeds the kernel's, and the old soft limit then stays.
    let _ = setrlimit(Resource::Nofile, limit);
    getrlimit(Resource::Nofile).current
}

/// Counts the open files and sockets, if the system lists them.
pub fn open() -> Option<usize> {
    Some(std::fs::read_dir(platform::DESCRIPTORS).ok()?.count())
}

/// Returns the limit that [`raise_limit`] can reach.
pub fn limit() -> u64 {
    hard_limit().unwrap_or(u64::MAX)
}

fn hard_limit() -> Option<u64> {
    getrlimit(Resource::Nofile).maximum.into_iter().chain(platform::open_files_max()).min()
}

/// Returns how many replicas this process can keep open. Each needs one file, and indexes take an eighth. A quarter
/// of the limit, and at least 64 files, remain for connections, the journal and older segments.
pub fn replicas_max() -> u32 {
    let files = limit();
    u32::try_from(files.saturating_sub((files / 4).max(64) + files / 8)).unwrap_or(u32::MAX)
}

/// Returns how many index files may stay open. Others are opened for each search.
pub(crate) fn indexes_max() -> u64 {
    static MAX: std::sync::LazyLock<u64> = std::sync::LazyLock::new(|| limit() / 8);
    *MAX
}

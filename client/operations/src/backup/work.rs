//! The options of a run, the portions in which it copies, and the report of each.

use std::time::Duration;

/// Is told what is being done, and how many more bytes of that are done.
pub type Progress<'a> = &'a (dyn Fn(&'static str, u64) + Sync);

/// How a backup is made.
#[derive(Clone, Copy)]
pub struct CreateOptions<'a> {
    /// The number of backups that remain.
    pub keep: usize,
    /// Whether format 1 checks only the sizes of the files that it takes over from the last backup.
    pub trusts_files: bool,
    /// How long the run waits for a broker's store before it goes on without the records there.
    pub store_wait: Duration,
    /// Is told of the progress.
    pub progress: Progress<'a>,
    /// Gets the sentences that cannot wait for the end of the run.
    pub notify: &'a (dyn Fn(&str) + Sync),
}

impl Default for CreateOptions<'_> {
    fn default() -> Self {
        Self {
            keep: usize::MAX,
            trusts_files: false,
            store_wait: Duration::from_secs(30),
            progress: &|_, _| (),
            notify: &|_| (),
        }
    }
}

/// The number of partitions or groups that are worked on at once.
pub(super) const AT_ONCE: usize = 8;
/// The size of a fetch, and of an append.
pub(super) const PIECE_BYTES: usize = 1 << 20;

//! The portions in which a backup is copied, and the report of each.

/// Is told what is being done, and how many more bytes of that are done.
pub type Progress<'a> = &'a (dyn Fn(&'static str, u64) + Sync);

/// The number of partitions or groups that are worked on at once.
pub(super) const AT_ONCE: usize = 8;
/// The size of a fetch, and of an append.
pub(super) const PIECE_BYTES: usize = 1 << 20;

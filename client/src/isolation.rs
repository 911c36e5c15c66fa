//! The isolation level of fetches and of offset lookups.

/// Which transactional records a fetch returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Isolation {
    /// All records up to the high watermark.
    #[default]
    ReadUncommitted,
    /// Returns records up to the last stable offset, without those of aborted transactions.
    ReadCommitted,
}

//! The callbacks through which a replica reports commits and role changes to its partition.

use super::role::Role;

/// The data that a commit makes visible to consumers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct VisibleData {
    /// The total size of the committed batches.
    pub bytes: usize,
    /// The commit includes a transaction marker, so `read_committed` consumers may now see earlier records.
    pub ends_transaction: bool,
}

/// Receives a replica's events in order. The journal's sync thread makes many of the calls, so they must be short and
/// must not block.
pub trait CommitListener: Send + Sync + std::fmt::Debug {
    /// The high watermark has advanced to `high_watermark`.
    fn on_commit(&self, high_watermark: i64, visible: VisibleData);
    /// The journal or the log has failed. Entries that are still uncommitted will never be committed here.
    fn on_failure(&self);
    /// The replica's role has changed. This is called before any entry of another leader is appended. Requests that
    /// wait for an entry of the lost leadership must fail now, because the high watermark may pass their offsets with
    /// the new leader's records.
    fn on_role_change(&self, role: Role);
}

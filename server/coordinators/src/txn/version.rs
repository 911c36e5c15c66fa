//! Kafka's `transaction.version` feature, which selects the transaction protocol (KIP-890). `metadata` holds the active
//! level.

/// A level of the feature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TransactionVersion(pub i16);

impl TransactionVersion {
    /// The original protocol, which older clients use.
    pub const CLASSIC: Self = Self(0);
    /// Each transaction has its own epoch, and partitions are added by producing into them.
    pub const EPOCH_BUMP: Self = Self(2);

    /// Whether the end of a transaction raises its producer's epoch.
    pub fn bumps_epoch(self) -> bool {
        self >= Self::EPOCH_BUMP
    }

    /// Whether records are written with fields that older brokers do not know.
    pub(super) fn has_flexible_records(self) -> bool {
        self.0 >= 1
    }
}

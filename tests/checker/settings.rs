//! The client settings that determine which anomalies are allowed.

/// The settings in the `run` line of a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings {
    /// Producers' acks: -1 is all.
    pub acks: i16,
    /// Producers' enable.idempotence, or transactions.
    pub idempotent: bool,
    /// Consumers' isolation.level.
    pub read_committed: bool,
}

impl Default for Settings {
    /// The settings with the strictest guarantees.
    fn default() -> Self {
        Self { acks: -1, idempotent: true, read_committed: true }
    }
}

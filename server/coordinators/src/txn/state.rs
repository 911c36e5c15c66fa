//! The states of a transaction, with Kafka's names and numbers. `transaction` has the transitions.

/// The state of a transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// The id has a producer but no transaction yet.
    Empty,
    /// A transaction is open.
    Ongoing,
    /// The commit is decided, and its markers are being written.
    PrepareCommit,
    /// The abort is decided, and its markers are being written.
    PrepareAbort,
    /// All commit markers are written.
    CompleteCommit,
    /// All abort markers are written.
    CompleteAbort,
}

/// Kafka's transient states, which never occur here.
const PASSING: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl TransactionState {
    const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether Kafka knows a state of this name.
    pub fn is_name(name: &str) -> bool {
        PASSING.contains(&name) || Self::ALL.iter().any(|state| state.name() == name)
    }

    /// The number of the state in records.
    pub(super) fn id(self) -> i8 {
        self as i8
    }

    pub(super) fn of_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.id() == id)
    }

    /// Whether the outcome is decided but markers are still outstanding.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether no transaction is open or being completed.
    pub fn is_idle(self) -> bool {
        matches!(self, Self::Empty | Self::CompleteCommit | Self::CompleteAbort)
    }
}

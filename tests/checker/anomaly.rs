//! The kinds of anomalies, and the client settings under which each is forbidden.

use super::settings::Settings;

/// An anomaly in a history. The names follow Jepsen's Kafka workload where possible.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Anomaly {
    /// Two values at one offset.
    InconsistentOffsets,
    /// One value at two offsets.
    Duplicate,
    /// A committed value was not polled, although a later one was.
    LostWrite,
    /// An acknowledged value was not polled by the end of the final phase.
    Unseen,
    /// A polled value was never sent to that key, or had different bytes.
    Phantom,
    /// A value whose writer certainly failed was polled.
    AbortedRead,
    /// A transaction polled its own value.
    PrecommittedRead,
    /// A consumer's next poll leaves a value out.
    PollSkip,
    /// A consumer's poll returns earlier offsets than its previous poll.
    NonmonotonicPoll,
    /// One poll leaves a value out.
    IntPollSkip,
    /// Offsets decrease within one poll.
    IntNonmonotonicPoll,
    /// A process's later send has a lower offset than its earlier one.
    NonmonotonicSend,
    /// A later send precedes an earlier one within a transaction.
    IntNonmonotonicSend,
    /// Another producer's value lies between two sends of one transaction.
    IntSendSkip,
    /// A cycle of transactions by the order of their writes.
    G0,
    /// A cycle of transactions that read from each other.
    G1c,
    /// One send of a transaction was seen, another was not.
    TornTxn,
    /// LATEST, last stable or committed offset went down.
    OffsetRegression,
    /// A process received an offset below one that another process had received earlier.
    StaleOffset,
    /// A poll returned an offset at or above the high watermark that came with it.
    BeyondHighWatermark,
    /// A committed group offset was lost.
    GroupOffsetLoss,
    /// Two committed transactions of a group consumed the same record.
    ConsumedTwice,
    /// A group's committed transactions left a record out.
    ConsumedNever,
    /// Replicas hold different batches in the committed prefix.
    ReplicaDivergence,
    /// The latest offset does not include a record that was acknowledged to the same process.
    StaleLeader,
    /// The final phase did not end in time.
    Liveness,
}

impl Anomaly {
    /// All anomalies in report order.
    pub const ALL: [Self; 26] = [
        Self::InconsistentOffsets,
        Self::Duplicate,
        Self::LostWrite,
        Self::Unseen,
        Self::Phantom,
        Self::AbortedRead,
        Self::PrecommittedRead,
        Self::PollSkip,
        Self::NonmonotonicPoll,
        Self::IntPollSkip,
        Self::IntNonmonotonicPoll,
        Self::NonmonotonicSend,
        Self::IntNonmonotonicSend,
        Self::IntSendSkip,
        Self::G0,
        Self::G1c,
        Self::TornTxn,
        Self::OffsetRegression,
        Self::StaleOffset,
        Self::BeyondHighWatermark,
        Self::GroupOffsetLoss,
        Self::ConsumedTwice,
        Self::ConsumedNever,
        Self::ReplicaDivergence,
        Self::StaleLeader,
        Self::Liveness,
    ];

    /// The name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::InconsistentOffsets => "inconsistent-offsets",
            Self::Duplicate => "duplicate",
            Self::LostWrite => "lost-write",
            Self::Unseen => "unseen",
            Self::Phantom => "phantom",
            Self::AbortedRead => "G1a-aborted-read",
            Self::PrecommittedRead => "precommitted-read",
            Self::PollSkip => "poll-skip",
            Self::NonmonotonicPoll => "nonmonotonic-poll",
            Self::IntPollSkip => "int-poll-skip",
            Self::IntNonmonotonicPoll => "int-nonmonotonic-poll",
            Self::NonmonotonicSend => "nonmonotonic-send",
            Self::IntNonmonotonicSend => "int-nonmonotonic-send",
            Self::IntSendSkip => "int-send-skip",
            Self::G0 => "G0",
            Self::G1c => "G1c",
            Self::TornTxn => "torn-txn",
            Self::OffsetRegression => "offset-regression",
            Self::StaleOffset => "stale-offset",
            Self::BeyondHighWatermark => "beyond-high-watermark",
            Self::GroupOffsetLoss => "group-offset-loss",
            Self::ConsumedTwice => "consumed-twice",
            Self::ConsumedNever => "consumed-never",
            Self::ReplicaDivergence => "replica-divergence",
            Self::StaleLeader => "stale-leader",
            Self::Liveness => "liveness",
        }
    }

    /// Whether the anomaly is a violation. Otherwise it is only counted.
    pub fn is_forbidden(self, settings: Settings) -> bool {
        match self {
            Self::LostWrite | Self::Unseen => settings.acks == -1,
            Self::Duplicate | Self::NonmonotonicSend | Self::IntNonmonotonicSend => settings.idempotent,
            Self::AbortedRead | Self::PrecommittedRead | Self::G1c => settings.read_committed,
            // Kafka neither isolates writes nor guarantees that the current leader answers another client's request.
            Self::IntSendSkip | Self::G0 | Self::StaleOffset => false,
            _ => true,
        }
    }
}

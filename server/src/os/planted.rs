//! Bugs that a run of the tests plants, to see that they find them. In builds for tests only: whoever asks stands behind `cfg(test)`,
//! and `tests/architecture` holds that. Not here: which tests find which bug (`raft::consensus::tests::planted`).

use std::sync::OnceLock;

/// The variable that names the bug.
pub const VARIABLE: &str = "TIDEMARK_PLANTED";

/// A bug that a broker could have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// An entry is acknowledged once it is written.
    AckBeforeSync,
    /// A vote counts once it is written.
    VoteBeforeSync,
    /// Names of new directories are not synced.
    DirectoryNotSynced,
    /// What a truncation took away comes back at the next start.
    TruncationNotJournaled,
    /// Damage in the middle of the journal is taken for its end.
    DamageTakenForTheEnd,
    /// A torn tail is taken for what was never acknowledged.
    TornTailTrusted,
    /// A member that may have lost its promises goes on under its name.
    OldIncarnationRejoins,
    /// A leader goes on in its term after a restart.
    LeaderRestored,
    /// A follower that lost entries is taken to have them.
    LostEntriesNotMended,
    /// A snapshot takes the log's place before its bytes are synced.
    SnapshotNotSynced,
    /// A batch that is there already is appended once more.
    DuplicateAppended,
    /// A start knows nothing of producers.
    ProducersForgotten,
    /// Rows of an index are taken as they lie.
    IndexNotChecked,
    /// Records are read that no majority has.
    ReadPastHighWatermark,
    /// The end is told by a leader that does not know yet what is committed.
    StaleEnd,
    /// A client's leader epoch is not looked at.
    EpochNotChecked,
    /// Records of open transactions are taken for committed ones.
    StableEndIgnored,
    /// A group's offset is answered for before a majority has it.
    OffsetNotCommitted,
}

impl Bug {
    /// All of them.
    pub const ALL: [Self; 18] = [
        Self::AckBeforeSync,
        Self::VoteBeforeSync,
        Self::DirectoryNotSynced,
        Self::TruncationNotJournaled,
        Self::DamageTakenForTheEnd,
        Self::TornTailTrusted,
        Self::OldIncarnationRejoins,
        Self::LeaderRestored,
        Self::LostEntriesNotMended,
        Self::SnapshotNotSynced,
        Self::DuplicateAppended,
        Self::ProducersForgotten,
        Self::IndexNotChecked,
        Self::ReadPastHighWatermark,
        Self::StaleEnd,
        Self::EpochNotChecked,
        Self::StableEndIgnored,
        Self::OffsetNotCommitted,
    ];

    /// Whether this process has it.
    pub fn is_planted(self) -> bool {
        static PLANTED: OnceLock<Option<Bug>> = OnceLock::new();
        let named = || {
            let name = std::env::var(VARIABLE).ok()?;
            Self::ALL.into_iter().find(|bug| format!("{bug:?}") == name)
        };
        *PLANTED.get_or_init(named) == Some(self)
    }
}

//! Bugs that mutation tests can enable to prove that the test suite detects them.
//!
//! Only builds for tests have them, which `tests/architecture` enforces. `raft::consensus::tests::planted` maps each bug to
//! its unit test, and the simulation searches for them too.

use std::sync::OnceLock;

/// The variable that names the bug for unit tests.
#[cfg(test)]
pub const VARIABLE: &str = "TIDEMARK_PLANTED";

static PLANTED: OnceLock<Option<Bug>> = OnceLock::new();

/// A bug that a broker could have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// An entry is acknowledged once it is written.
    AckBeforeSync,
    /// A vote counts once it is written.
    VoteBeforeSync,
    /// Names of new directories are not synced.
    DirectoryNotSynced,
    /// Truncated frames reappear after a restart.
    TruncationNotJournaled,
    /// Damage in the middle of the journal is taken for its end.
    DamageTakenForTheEnd,
    /// A torn tail is assumed to hold nothing that was acknowledged.
    TornTailTrusted,
    /// A member that may have lost votes or entries rejoins under its old id.
    OldIncarnationRejoins,
    /// A leader continues in its term after a restart.
    LeaderRestored,
    /// The leader does not resend entries that a follower has lost.
    LostEntriesNotRepaired,
    /// A snapshot takes the log's place before its bytes are synced.
    SnapshotNotSynced,
    /// A duplicate batch is appended again.
    DuplicateAppended,
    /// The producer state is lost on restart.
    ProducersForgotten,
    /// Index rows are used without verification.
    IndexNotChecked,
    /// Records are read that no majority has.
    ReadPastHighWatermark,
    /// A new leader reports the end offset before it knows the commit index.
    StaleEnd,
    /// A client's leader epoch is not checked.
    EpochNotChecked,
    /// Records of open transactions are taken for committed ones.
    StableEndIgnored,
    /// An offset commit is acknowledged before a majority has it.
    OffsetNotCommitted,
    /// The journal says that a segment is synced before it is.
    SyncedTooEarly,
    /// A new segment with frames that bypass the journal is synced without its directory.
    SegmentNameNotSynced,
    /// A vote completes before earlier frames that bypass the journal.
    VoteOvertakesSync,
    /// A segment is deleted before the upload of its records is committed.
    DeletedBeforeCommit,
    /// A leader applies the retention of its own file.
    #[doc(hidden)]
    OwnFileDecides,
    /// A restore leaves out the defaults of its backup.
    #[doc(hidden)]
    DefaultsNotRestored,
    /// A leader deletes an object whose commit has timed out, without proof that the commit is lost.
    #[doc(hidden)]
    SweptWithoutCommit,
    /// A sweep deletes every object that the manifest lacks.
    #[doc(hidden)]
    UnknownObjectsSwept,
    /// A segment is deleted without a look at its slices.
    #[doc(hidden)]
    SlicesNotChecked,
}

impl Bug {
    /// Those that only the simulation searches for, because they need a store.
    pub const OF_TIERING: [Self; 1] = [Self::DeletedBeforeCommit];

    /// Those that delete history, for which only the simulation searches too.
    #[doc(hidden)]
    pub const OF_HISTORY: [Self; 5] = [
        Self::OwnFileDecides,
        Self::DefaultsNotRestored,
        Self::SweptWithoutCommit,
        Self::UnknownObjectsSwept,
        Self::SlicesNotChecked,
    ];

    /// All others.
    pub const ALL: [Self; 21] = [
        Self::AckBeforeSync,
        Self::VoteBeforeSync,
        Self::DirectoryNotSynced,
        Self::TruncationNotJournaled,
        Self::DamageTakenForTheEnd,
        Self::TornTailTrusted,
        Self::OldIncarnationRejoins,
        Self::LeaderRestored,
        Self::LostEntriesNotRepaired,
        Self::SnapshotNotSynced,
        Self::DuplicateAppended,
        Self::ProducersForgotten,
        Self::IndexNotChecked,
        Self::ReadPastHighWatermark,
        Self::StaleEnd,
        Self::EpochNotChecked,
        Self::StableEndIgnored,
        Self::OffsetNotCommitted,
        Self::SyncedTooEarly,
        Self::SegmentNameNotSynced,
        Self::VoteOvertakesSync,
    ];

    /// Returns the bug with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().chain(Self::OF_TIERING).chain(Self::OF_HISTORY).find(|bug| format!("{bug:?}") == name)
    }

    /// Enables the bug in this process. Only the first call has an effect.
    pub fn plant(self) {
        PLANTED.get_or_init(|| Some(self));
    }

    /// Whether the bug is enabled in this process.
    pub fn is_planted(self) -> bool {
        #[cfg(test)]
        PLANTED.get_or_init(|| Self::named(&std::env::var(VARIABLE).ok()?));
        PLANTED.get() == Some(&Some(self))
    }
}

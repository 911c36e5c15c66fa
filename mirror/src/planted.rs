//! Bugs that the simulation switches on to show that it finds them. Without the feature `test-hooks`, none can be.

#[cfg(feature = "test-hooks")]
static PLANTED: std::sync::OnceLock<Bug> = std::sync::OnceLock::new();

/// A bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A copy continues at its old position in a source that was rolled back.
    ForkTakenForTheEnd,
    /// The records of a regional site that is filled again count as new.
    RefillRepeated,
    /// An older image of an edge does not take over the finished work.
    OlderImageTrusted,
    /// A gap is not reported as a loss.
    GapNotReported,
}

impl Bug {
    /// All bugs.
    #[cfg(feature = "test-hooks")]
    pub const ALL: [Self; 4] =
        [Self::ForkTakenForTheEnd, Self::RefillRepeated, Self::OlderImageTrusted, Self::GapNotReported];

    /// Enables the bug in this process. Only the first call has an effect.
    #[cfg(feature = "test-hooks")]
    pub fn plant(self) {
        PLANTED.get_or_init(|| self);
    }

    pub(crate) fn is_planted(self) -> bool {
        #[cfg(feature = "test-hooks")]
        return PLANTED.get() == Some(&self);
        #[cfg(not(feature = "test-hooks"))]
        false
    }
}

//! Delays a snapshot until the store has been asked for the slices whose segments the snapshot replaces. A follower that was
//! away may have the last copy of one.

use std::time::Duration;

use tokio::time::Instant;

use super::Replica;

/// A snapshot waits no longer for one slice, because the partition must not lack a replica while the store is away.
const WAIT: Duration = Duration::from_secs(15);

/// A snapshot that waits.
#[derive(Debug, Clone, Copy)]
pub(super) struct Replacement {
    /// The slices above this offset have yet to be checked.
    checked_end: i64,
    deadline: Instant,
}

impl Replica {
    /// Whether a snapshot with this log start offset may replace the log now. Otherwise its leader must try again.
    pub(super) fn may_be_replaced(&self, log_start_offset: i64) -> bool {
        let bounds = self.with_log(|log| (log.local_start_offset().max(log_start_offset), log.manifest().end));
        let Some((start, end)) = bounds.ok().filter(|(start, end)| start < end) else { return true };
        let mut waiting = self.replacement.lock();
        waiting.get_or_insert(Replacement { checked_end: start, deadline: Instant::now() + WAIT });
        waiting.take_if(|one| one.checked_end >= end || one.deadline <= Instant::now()).is_some()
    }

    /// Returns the offset above which a snapshot waits for the check of the slices.
    #[doc(hidden)]
    pub fn unchecked_start(&self) -> Option<i64> {
        self.replacement.lock().filter(|one| one.deadline > Instant::now()).map(|one| one.checked_end)
    }

    #[doc(hidden)]
    pub fn note_checked(&self, end: i64) {
        if let Some(waiting) = &mut *self.replacement.lock() {
            *waiting = Replacement { checked_end: end, deadline: Instant::now() + WAIT };
        }
    }
}

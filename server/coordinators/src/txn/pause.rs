//! Holds back commits while a backup notes the ends of the partitions, so that it has all or none of each transaction.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

/// A backup that is killed delays commits by no more than this.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const PAUSES_MAX: usize = 16;

/// The pauses, and the commits that have passed them.
#[derive(Debug, Default)]
pub(super) struct CommitPauses(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// The id and the end of each pause.
    pauses: Vec<(i64, Instant)>,
    commits: usize,
}

/// A commit that is being decided.
pub(super) struct Commit<'a>(&'a CommitPauses);

impl CommitPauses {
    /// Sets how much longer a pause lasts, and returns whether it was in force.
    pub fn set(&self, id: i64, duration: Duration) -> bool {
        let (now, mut was_paused) = (Instant::now(), false);
        self.0.send_modify(|State { pauses, .. }| {
            was_paused = pauses.iter().any(|(own, end)| *own == id && *end > now);
            pauses.retain(|(own, end)| *own != id && *end > now);
            pauses.extend(
                (!duration.is_zero() && pauses.len() < PAUSES_MAX).then(|| (id, now + duration.min(PAUSE_MAX))),
            );
        });
        was_paused
    }

    pub fn has_commits(&self) -> bool {
        self.0.borrow().commits > 0
    }

    /// Waits until no pause is in force.
    pub async fn pass(&self) -> Commit<'_> {
        loop {
            let (mut changes, mut until) = (self.0.subscribe(), None);
            self.0.send_if_modified(|State { pauses, commits }| {
                until = pauses.iter().map(|(_, end)| *end).max().filter(|end| *end > Instant::now());
                *commits += usize::from(until.is_none());
                false
            });
            let Some(until) = until else { return Commit(self) };
            let _ = timeout_at(until, changes.changed()).await;
        }
    }
}

impl Drop for Commit<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.commits -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_that_is_not_extended_ends_by_itself_and_its_owner_learns_that() {
        let (pauses, began) = (CommitPauses::default(), Instant::now());
        assert_eq!([1, 1, 2].map(|id| pauses.set(id, Duration::MAX)), [false, true, false]);
        assert!(pauses.set(2, Duration::ZERO));
        let commit = pauses.pass().await;
        assert_eq!((began.elapsed(), pauses.has_commits()), (PAUSE_MAX, true));
        drop(commit);
        assert!(!pauses.set(1, Duration::ZERO) && !pauses.has_commits());
    }
}

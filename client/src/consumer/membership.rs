//! The state that a consumer and its member task share. Each side reads the latest state of the other, so a cancelled
//! poll misses nothing.

use std::sync::Arc;

use tokio::{sync::watch, time::Instant};

use crate::{ConsumeError, admin::Committer};

/// The member's state in its group.
#[derive(Debug, Clone)]
pub(super) enum Membership {
    /// The member has no partitions. It is joining, or it was removed and can no longer commit.
    Joining,
    /// The member has this assignment.
    Reading(Arc<Assignment>),
    /// The generation is ending. Offsets can be committed until the partitions are released.
    Ending(Arc<Assignment>),
    /// The group rejected the member, and the task has ended.
    Failed(ConsumeError),
}

/// The member's partitions in one generation.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    /// The identity for commits.
    pub(super) committer: Committer,
    pub(super) places: Vec<StartOffset>,
}

/// The start offset of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StartOffset {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
    /// Whether the group has committed this offset.
    pub(super) committed: bool,
    /// The first record that the reset policy skips, if the group reads the topic already.
    pub(super) skipped_from: Option<i64>,
}

/// The polling state of the consumer.
#[derive(Debug)]
pub(super) struct PollState {
    /// The end of the last poll, or `None` during a poll.
    pub(super) idle_since: Option<Instant>,
    /// The last generation whose partitions were released.
    pub(super) released: i32,
}

/// The consumer's side of the shared state. The member leaves when all clones are dropped.
#[derive(Debug, Clone)]
pub(super) struct PollTracker(Arc<watch::Sender<PollState>>);

impl PollTracker {
    pub(super) fn new() -> (Self, watch::Receiver<PollState>) {
        let (sender, receiver) = watch::channel(PollState { idle_since: Some(Instant::now()), released: -1 });
        (Self(Arc::new(sender)), receiver)
    }

    pub(super) fn release(&self, generation: i32) {
        self.0.send_modify(|poll_state| poll_state.released = generation);
    }

    /// Marks the consumer as polling until the guard is dropped.
    pub(super) fn poll(&self) -> PollGuard {
        self.0.send_modify(|poll_state| poll_state.idle_since = None);
        PollGuard(self.clone())
    }
}

/// A guard for a poll in progress.
pub(super) struct PollGuard(PollTracker);

impl Drop for PollGuard {
    fn drop(&mut self) {
        self.0.0.send_modify(|poll_state| poll_state.idle_since = Some(Instant::now()));
    }
}

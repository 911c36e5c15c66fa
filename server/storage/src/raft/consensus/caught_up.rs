//! Tracks when each follower last had all committed entries. As in Kafka (`ReplicaState.lastCaughtUpTimeMs`), a
//! follower that lags briefly stays in sync. The caller supplies the time.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

use super::status::FollowerStatus;
use crate::raft::node_id::NodeId;

/// How long followers are compared with the same sample of the commit index. With more frequent samples, a slightly
/// slow follower would never reach one.
const SAMPLE_MS: u64 = 500;
/// How long a cached in-sync count stays valid if it is high enough.
const ENOUGH_GOOD_MS: u64 = 3000;
/// How long a cached in-sync count stays valid if it is too low.
const TOO_FEW_GOOD_MS: u64 = 20;

/// The times at which a leader's followers were last caught up.
#[derive(Debug, Default)]
pub(super) struct CatchUpTimes {
    /// The leader epoch. The state is reset when it changes.
    epoch: i32,
    /// The time of the last sample and the commit index at that time.
    sample: Option<(u64, Option<u64>)>,
    at_ms: BTreeMap<NodeId, u64>,
}

impl CatchUpTimes {
    /// Records the followers' progress relative to the commit index.
    pub fn note(&mut self, (epoch, now_ms): (i32, u64), committed: Option<u64>, followers: &[FollowerStatus]) {
        if epoch != self.epoch {
            *self = Self { epoch, ..Self::default() };
        }
        for follower in followers {
            let reached = match self.sample {
                _ if follower.matched_index >= committed => Some(now_ms),
                Some((then_ms, then)) if follower.matched_index >= then => Some(then_ms),
                _ => None,
            };
            if let Some(reached_ms) = reached {
                let at_ms = self.at_ms.entry(follower.node).or_insert(reached_ms);
                *at_ms = (*at_ms).max(reached_ms);
            }
        }
        if self.sample.is_none_or(|(then_ms, _)| now_ms >= then_ms + SAMPLE_MS) {
            self.sample = Some((now_ms, committed));
        }
    }

    /// The time since a follower was last caught up.
    pub fn age_ms(&self, node: NodeId, now_ms: u64) -> Option<u64> {
        self.at_ms.get(&node).map(|at_ms| now_ms.saturating_sub(*at_ms))
    }

    /// Whether a follower was caught up within the last `within_ms`.
    pub fn is_in_sync(&self, node: NodeId, now_ms: u64, within_ms: u64) -> bool {
        self.age_ms(node, now_ms).is_some_and(|age_ms| age_ms <= within_ms)
    }
}

/// The cached number of in-sync voters. Every produce request reads it, so it takes no lock.
#[derive(Debug, Default)]
pub(super) struct InSyncCount {
    /// The leader epoch in the upper 32 bits and the count in the lower 32 bits.
    packed: AtomicU64,
    checked_ms: AtomicU64,
}

impl InSyncCount {
    /// Stores a new count.
    pub fn note(&self, (epoch, now_ms): (i32, u64), count: usize) {
        self.packed.store(u64::from(epoch.unsigned_abs()) << 32 | count as u64, Ordering::Release);
        self.checked_ms.store(now_ms, Ordering::Release);
    }

    /// Returns the count if it is recent enough to decide whether `needed` voters are in sync. The periodic status
    /// report refreshes it every two seconds, but a count that is too low must be refreshed sooner.
    pub fn for_need(&self, (epoch, now_ms): (i32, u64), needed: usize) -> Option<usize> {
        let (packed, checked_ms) = (self.packed.load(Ordering::Acquire), self.checked_ms.load(Ordering::Acquire));
        let count = (packed & u64::from(u32::MAX)) as usize;
        let good_for_ms = if count >= needed { ENOUGH_GOOD_MS } else { TOO_FEW_GOOD_MS };
        let good = packed >> 32 == u64::from(epoch.unsigned_abs()) && now_ms.saturating_sub(checked_ms) <= good_for_ms;
        good.then_some(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId::new(2, 0);

    fn note(caught_up: &mut CatchUpTimes, epoch: i32, now_ms: u64, committed: u64, matched: u64) {
        let follower = FollowerStatus { node: NODE, matched_index: Some(matched), last_contact_ms: Some(0) };
        caught_up.note((epoch, now_ms), Some(committed), &[follower]);
    }

    #[test]
    fn a_slightly_lagging_follower_is_in_sync_and_a_stalled_one_is_not() {
        let mut caught_up = CatchUpTimes::default();
        for round in 0..100 {
            // The follower has the entries that were committed a second ago.
            note(&mut caught_up, 1, round * 1000, 10 + round * 10, round * 10);
        }
        assert!(caught_up.is_in_sync(NODE, 99_000, 3_000));
        for round in 100..110 {
            note(&mut caught_up, 1, round * 1000, 10 + round * 10, 990);
        }
        assert!(!caught_up.is_in_sync(NODE, 109_000, 3_000) && caught_up.is_in_sync(NODE, 109_000, 30_000));
    }

    #[test]
    fn a_count_is_good_for_its_epoch_and_for_a_while() {
        let count = InSyncCount::default();
        assert_eq!(count.for_need((3, 0), 2), None);
        count.note((3, 1000), 2);
        assert_eq!((count.for_need((3, 4000), 2), count.for_need((3, 4001), 2)), (Some(2), None));
        assert_eq!(
            (count.for_need((3, 1020), 3), count.for_need((3, 1021), 3)),
            (Some(2), None),
            "a count that is too low is recomputed"
        );
        assert_eq!(count.for_need((4, 1000), 2), None, "another leadership");
    }

    #[test]
    fn a_new_leader_starts_without_in_sync_state() {
        let mut caught_up = CatchUpTimes::default();
        note(&mut caught_up, 1, 0, 5, 5);
        assert!(caught_up.is_in_sync(NODE, 10, 100));
        note(&mut caught_up, 2, 20, 6, 5);
        assert!(!caught_up.is_in_sync(NODE, 20, 100));
    }
}

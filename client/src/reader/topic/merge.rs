//! The lanes of a topic reader, sorted by what they need, and the memory that they hold.

use std::collections::BTreeSet;

use super::lane::{Lane, State};

/// Lanes are identified by their index, which follows the order of their partitions.
#[derive(Debug, Default)]
pub(super) struct Merge {
    lanes: Vec<Lane>,
    /// The state and the bytes of each lane after its last change.
    filed: Vec<(State, usize)>,
    by_state: BTreeSet<(State, usize)>,
    /// The memory of all lanes, and of the ranked ones.
    pub bytes: usize,
    ranked_bytes: usize,
    /// The number of lanes that are neither idle nor finished.
    active: usize,
}

impl Merge {
    pub fn with_capacity(lanes: usize) -> Self {
        Self { lanes: Vec::with_capacity(lanes), filed: Vec::with_capacity(lanes), ..Self::default() }
    }

    pub fn lanes(&self) -> &[Lane] {
        &self.lanes
    }

    pub fn index_of(&self, partition: i32) -> Option<usize> {
        self.lanes.binary_search_by_key(&partition, |lane| lane.partition).ok()
    }

    /// Returns the number of lanes that share the memory, which is at least 1.
    pub fn active(&self) -> usize {
        self.active.max(1)
    }

    /// Adds a lane for a higher partition than all others.
    pub fn push(&mut self, lane: Lane) {
        let at = self.lanes.len();
        self.lanes.push(lane);
        self.filed.push((State::Finished, 0));
        self.by_state.insert((State::Finished, at));
        self.change(at, |_| ());
    }

    /// Changes a lane, and files it under its new state.
    pub fn change<T>(&mut self, at: usize, change: impl FnOnce(&mut Lane) -> T) -> T {
        let lane = &mut self.lanes[at];
        let result = change(lane);
        let (state, bytes) = (lane.state(), lane.bytes());
        lane.was_evicted &= state != State::Idle;
        let (old_state, old_bytes) = std::mem::replace(&mut self.filed[at], (state, bytes));
        let ranked = |state, bytes| if matches!(state, State::Ranked(_)) { bytes } else { 0 };
        self.bytes = self.bytes + bytes - old_bytes;
        self.ranked_bytes = self.ranked_bytes + ranked(state, bytes) - ranked(old_state, old_bytes);
        if state != old_state {
            self.active = self.active + usize::from(state < State::Idle) - usize::from(old_state < State::Idle);
            self.by_state.remove(&(old_state, at));
            self.by_state.insert((state, at));
        }
        result
    }

    /// Returns the lane with the lowest state.
    pub fn first(&self) -> Option<(State, usize)> {
        self.by_state.first().copied()
    }

    /// Returns the lanes in a state, beginning at index `turn` and wrapping around.
    pub fn in_state(&self, state: State, turn: usize) -> impl Iterator<Item = usize> {
        let later = self.by_state.range((state, turn)..=(state, usize::MAX));
        later.chain(self.by_state.range((state, 0)..(state, turn))).map(|(_, at)| *at)
    }

    /// Returns the lanes whose next event is known, in the order of these events.
    pub fn ranked(&self) -> impl DoubleEndedIterator<Item = (State, usize)> {
        self.by_state.range((State::Ranked(i64::MIN), 0)..(State::Idle, 0)).copied()
    }

    /// Frees memory if the ranked lanes other than `spared` hold more than `bytes_max`. The lanes that are needed last
    /// give up their batches, and then their records. Returns the lanes that may have changed.
    pub fn evict(&mut self, bytes_max: usize, spared: usize) -> Vec<usize> {
        let own = if matches!(self.filed[spared].0, State::Ranked(_)) { self.filed[spared].1 } else { 0 };
        if self.ranked_bytes - own <= bytes_max {
            return Vec::new();
        }
        let others: Vec<usize> = self.ranked().rev().map(|(_, at)| at).filter(|at| *at != spared).collect();
        // The margin keeps the next step from evicting again.
        for (evict, bytes_max) in
            [(Lane::evict_batches as fn(&mut Lane), bytes_max / 4 * 3), (Lane::evict_records, bytes_max)]
        {
            for at in &others {
                if self.ranked_bytes - own > bytes_max {
                    self.change(*at, evict);
                }
            }
        }
        others
    }
}

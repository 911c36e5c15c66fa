//! Holds back the records that name a later time, and those whose key has another record in progress. It also knows the
//! priorities.
//!
//! Nothing of this is stored. A new leader finds it again in the unfinished records.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use super::states::{Moment, RecordStates, Run, State};

/// A record with a higher priority overtakes others only if it is among this many waiting ones.
pub const LOOK_AHEAD: usize = 1000;

/// What a record says about its delivery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The hash of its key, if it must keep that key's order.
    pub key: Option<u64>,
    /// The time of its first delivery, while that is in the future.
    pub due_wall_ms: Option<i64>,
    /// By how much its priority is above the usual one.
    pub urgency: i8,
}

/// The conditions of the unfinished records.
#[derive(Debug, Clone, Default)]
pub(super) struct Holds {
    /// The conditions of all lower offsets are known.
    pub examined_until: i64,
    /// The setting with which they were read.
    orders_keys: bool,
    by_offset: BTreeMap<i64, Conditions>,
    urgencies: BTreeMap<i64, i8>,
    by_time: BTreeSet<(i64, i64)>,
    /// A record joins the others of its key when its time has come.
    by_key: BTreeSet<(u64, i64)>,
    /// The one offset of each key that may be delivered.
    turns: BTreeMap<u64, i64>,
    /// The keys whose record is finished, with the sequence number of that change. The turn passes on once that is
    /// stored, or a new leader could deliver the record again after its successor.
    ended_turns: VecDeque<(i64, u64)>,
    /// The wall clock minus the monotonic one.
    skew_ms: i64,
}

impl Holds {
    /// Returns the first record in a range that must wait, and why.
    pub fn first_in(&self, offsets: Range<i64>) -> Option<(i64, State)> {
        self.by_offset.range(offsets).find_map(|(offset, conditions)| match conditions {
            Conditions { due_wall_ms: Some(_), .. } => Some((*offset, State::Scheduled)),
            Conditions { key, .. } => {
                (self.turns.get(key.as_ref()?) != Some(offset)).then_some((*offset, State::Behind))
            }
        })
    }

    /// Returns the monotonic time at which the next record is due.
    pub fn due_ms(&self) -> u64 {
        self.by_time.first().map_or(u64::MAX, |(wall_ms, _)| wall_ms.saturating_sub(self.skew_ms).max(0) as u64)
    }

    fn add(&mut self, offset: i64, conditions: Conditions) {
        if conditions.urgency != 0 {
            self.urgencies.insert(offset, conditions.urgency);
        }
        match (conditions.due_wall_ms, conditions.key) {
            (Some(wall_ms), _) => drop(self.by_time.insert((wall_ms, offset))),
            (None, Some(key)) => {
                self.by_key.insert((key, offset));
                self.turns.entry(key).or_insert(offset);
            }
            (None, None) => return,
        }
        self.by_offset.insert(offset, conditions);
    }
}

impl RecordStates {
    /// Returns the first unfinished offset whose conditions are not known.
    pub fn first_unexamined(&self) -> i64 {
        let from = self.holds.examined_until;
        self.runs_from(from).first().map_or(self.next_offset, |run| run.offsets.start).max(from)
    }

    /// Takes the conditions of all records from [`Self::first_unexamined`] up to `end`.
    pub fn examined(&mut self, found: &[(i64, Conditions)], end: i64) {
        self.holds.examined_until = self.holds.examined_until.max(end);
        for &(offset, conditions) in found {
            if (offset >= self.next_offset || self.run_at(offset).is_some())
                && !self.holds.by_offset.contains_key(&offset)
            {
                self.holds.add(offset, conditions);
                self.follow_hold(offset);
            }
        }
        if found.first().is_some_and(|(offset, _)| *offset < self.next_offset) {
            self.tidy();
        }
    }

    /// Returns the ascending offsets of the most urgent available records, or none if those are the first ones.
    pub fn most_urgent(&self, count: usize) -> Vec<i64> {
        let Holds { urgencies, examined_until, .. } = &self.holds;
        if urgencies.is_empty() {
            return Vec::new();
        }
        let waiting = self.waiting(0..*examined_until, false).flat_map(|one| one.first_offset..=one.last_offset);
        let available = waiting.filter(|offset| self.holds.first_in(*offset..offset + 1).is_none());
        let first = Vec::from_iter(available.take(LOOK_AHEAD));
        let mut chosen = first.clone();
        chosen.sort_by_cached_key(|offset| -urgencies.get(offset).copied().unwrap_or(0));
        chosen.truncate(count);
        chosen.sort_unstable();
        if first.starts_with(&chosen) { Vec::new() } else { chosen }
    }

    /// Gives a waiting record the state that its conditions call for.
    fn follow_hold(&mut self, offset: i64) {
        let offsets = offset..offset + 1;
        let Some(run) = self.run_at(offset).filter(|run| run.state.is_held() || run.state == State::Available) else {
            return;
        };
        let state = self.holds.first_in(offsets.clone()).map_or(State::Available, |(_, state)| state);
        if state != run.state {
            self.replace(&offsets, Some(Run { state, ..run.within(&offsets) }));
        }
    }

    /// Forgets finished records. The sequence number must include that change already.
    pub(super) fn drop_holds(&mut self, offsets: Range<i64>) {
        let holds = &mut self.holds;
        holds.urgencies.extract_if(offsets.clone(), |_, _| true).for_each(drop);
        for (offset, Conditions { key, due_wall_ms, .. }) in holds.by_offset.extract_if(offsets, |_, _| true) {
            if let Some(wall_ms) = due_wall_ms {
                holds.by_time.remove(&(wall_ms, offset));
            } else if let Some(key) = key {
                holds.by_key.remove(&(key, offset));
                if let Some(turn) = holds.turns.get_mut(&key).filter(|turn| **turn == offset) {
                    *turn = -1;
                    holds.ended_turns.push_back((self.sequence, key));
                }
            }
        }
    }

    /// Lets the records go whose time or turn has come.
    pub(super) fn tick_holds(&mut self, at: Moment<'_>) {
        if self.holds.orders_keys != at.settings.orders_keys {
            self.holds = Holds { orders_keys: at.settings.orders_keys, ..Holds::default() };
            self.returns.note(0);
            self.change_all(&mut |_, run| {
                Some(if run.state.is_held() { Run { state: State::Available, ..run } } else { run })
            });
        }
        let (holds, mut freed) = (&mut self.holds, Vec::new());
        holds.skew_ms = at.wall_ms - at.now_ms as i64;
        while holds.by_time.first().is_some_and(|(wall_ms, _)| *wall_ms <= at.wall_ms) {
            freed.extend(holds.by_time.pop_first().map(|(_, offset)| offset));
        }
        freed.sort_unstable();
        for offset in &freed {
            let key = holds.by_offset.remove(offset).and_then(|conditions| conditions.key);
            holds.add(*offset, Conditions { key, ..Conditions::default() });
        }
        while let Some((_, key)) = holds.ended_turns.pop_front_if(|(sequence, _)| *sequence <= at.stored_sequence) {
            holds.turns.remove(&key);
            if let Some(&(_, offset)) = holds.by_key.range((key, 0)..=(key, i64::MAX)).next() {
                holds.turns.insert(key, offset);
                freed.push(offset);
            }
        }
        if let Some(lowest) = freed.iter().min() {
            self.returns.note(*lowest);
            freed.into_iter().for_each(|offset| self.follow_hold(offset));
            self.tidy();
        }
    }
}

//! Compares the state machine with a model that keeps one entry for each offset, under seeded random steps.

use std::collections::BTreeMap;

use tidemark_system::Random;
use tidemark_wire::{
    queue::{HeldLock, LetterOrigin, QueueCounts, RETURN, SETTLED},
    queue_admin::ManageQueueResponse,
    share::{ACCEPT, AcknowledgedRange, REJECT, RELEASE, RENEW},
};

use super::*;
use crate::group::{ShareGroupConfig, ShareSettings};

const BATCH: i64 = 8;
const LOCK_MS: u64 = 50;

#[derive(Debug, Clone, Default)]
struct Entry {
    failures: i16,
    /// The token that holds the lock.
    holder: Option<i64>,
    /// The end of the lock or of the delay.
    until_ms: u64,
}

struct World {
    random: Random,
    settings: ShareSettings,
    now_ms: u64,
    stored_sequence: i64,
    log: Vec<Content>,
    log_start: i64,
    states: RecordStates,
    /// The unfinished offsets below `states.next_offset`.
    model: BTreeMap<i64, Entry>,
    counts: QueueCounts,
    /// The dead offsets whose letters are not written.
    dying: Vec<i64>,
    letters: Vec<LetterOrigin>,
    redriven: usize,
    /// The dead offsets of a queue without letters, and whether each has failed rather than expired.
    listed: BTreeMap<i64, bool>,
    forgotten: i64,
}

fn settings() -> ShareSettings {
    ShareSettings::resolve(&BTreeMap::new(), &ShareGroupConfig::default())
}

impl World {
    fn new(seed: u64) -> Self {
        let (random, mut settings) = (Random::seeded(seed), settings());
        settings.numbers.attempts_max = random.between(1, 6) as i32;
        (settings.numbers.locks_max, settings.numbers.lock_ms) = (random.between(4, 60) as i32, LOCK_MS as i32);
        settings.retry_delay_ms = (random.below(2) * 10) as f64;
        settings.lists_dead = seed.is_multiple_of(2);
        let (log, model, counts, dying, letters) = Default::default();
        Self {
            random,
            settings,
            now_ms: 0,
            stored_sequence: 0,
            log,
            log_start: 0,
            states: RecordStates::new(seed),
            model,
            counts,
            dying,
            letters,
            redriven: 0,
            listed: BTreeMap::new(),
            forgotten: 0,
        }
    }

    fn run<T>(&mut self, step: impl FnOnce(&mut RecordStates, Moment<'_>) -> T) -> T {
        step(
            &mut self.states,
            Moment {
                now_ms: self.now_ms,
                wall_ms: self.now_ms as i64,
                stored_sequence: self.stored_sequence,
                settings: &self.settings,
                writes_letters: !self.settings.lists_dead,
            },
        )
    }

    fn die(&mut self, offset: i64, has_failed: bool) {
        if self.settings.lists_dead { _ = self.listed.insert(offset, has_failed) } else { self.dying.push(offset) }
    }

    /// An operator, or a receiver of dead records, acts on a range.
    fn manage(&mut self, token: i64) {
        let start = self.random.between(self.log_start as u64, self.states.next_offset as u64) as i64;
        let offsets = start..(start + self.random.between(1, 12) as i64).min(self.log.len() as i64 * BATCH);
        let (mut result, action) = (ManageQueueResponse::default(), self.random.below(4));
        if action == 0 {
            let unseen = (offsets.end - self.states.next_offset).max(0);
            self.states.delete_waiting(offsets.clone(), &mut result);
            let count = self.model.extract_if(offsets, |_, entry| entry.holder.is_none()).count() as i64 + unseen;
            self.counts.skipped += count;
            return assert_eq!(result.changed, count);
        }
        let dead = Vec::from_iter(self.listed.extract_if(offsets.clone(), |_, _| true).map(|(offset, _)| offset));
        assert!(self.states.dead.available(offsets.clone(), None).eq(dead.iter().copied()));
        self.counts.redriven += dead.len() as i64;
        match action {
            1 => {
                self.states.redrive_dead(offsets, &mut result);
                self.model.extend(dead.iter().map(|offset| (*offset, Entry::default())));
            }
            2 => {
                self.states.delete_dead(offsets, &mut result);
                self.counts.skipped += dead.len() as i64;
            }
            _ => {
                dead.iter().for_each(|offset| self.states.dead.lock(*offset, token, u64::MAX));
                self.states.delete_dead(offsets, &mut result);
                let locks = Vec::from_iter(dead.iter().map(|offset| HeldLock { offset: *offset, token }));
                self.run(|states, at| states.settle(&locks, ACCEPT, None, at)).unwrap();
                self.counts.accepted += dead.len() as i64;
                return assert_eq!((result.changed, result.in_progress), (0, dead.len() as i64));
            }
        }
        assert_eq!(result.changed, dead.len() as i64);
    }

    fn in_flight(&self) -> usize {
        let counts = |entry: &&Entry| entry.failures > 0 || entry.holder.is_some();
        self.model.values().filter(counts).count() + self.dying.len()
    }

    fn fetch(&mut self, token: i64, wanted: i64) -> usize {
        let (before, in_flight, mut acquired) = (self.states.next_offset, self.in_flight(), Vec::new());
        let span = |start: i64| Span {
            offsets: start.max(self.log_start)..start + BATCH,
            content: self.log[(start / BATCH) as usize],
            batch_epoch: 0,
        };
        let spans: Vec<_> = (self.log_start / BATCH..self.log.len() as i64).map(|batch| span(batch * BATCH)).collect();
        let mut demand = Demand {
            is_exact: self.random.one_in(2),
            ..Demand::exact(Holder::Token(token), LOCK_MS as i32, wanted, 1)
        };
        let has_retry = self
            .model
            .values()
            .any(|entry| entry.holder.is_none() && entry.failures > 0 && entry.until_ms <= self.now_ms);
        self.run(|states, at| states.offer(&spans, &mut demand, &mut acquired, at));
        for offset in before..self.states.next_offset {
            match self.log[(offset / BATCH) as usize] {
                Content::Records => drop(self.model.insert(offset, Entry::default())),
                Content::Hidden | Content::Nothing => self.counts.skipped += 1,
                Content::Old => {
                    self.counts.expired += 1;
                    self.die(offset, false);
                }
            }
        }
        let mut count = 0;
        for (offset, delivery_count) in acquired
            .iter()
            .flat_map(|one| (one.first_offset..=one.last_offset).map(|offset| (offset, one.delivery_count)))
        {
            let entry = self.model.get_mut(&offset).expect("a finished record has returned");
            assert!(
                entry.holder.is_none() && entry.until_ms <= self.now_ms,
                "{offset} is locked or delayed: {entry:?}"
            );
            assert_eq!(delivery_count, entry.failures + 1);
            (entry.holder, entry.until_ms, count) = (Some(token), self.now_ms + LOCK_MS + 1, count + 1);
        }
        let (slack, limit) =
            (if demand.is_exact { 0 } else { BATCH as usize - 1 }, self.settings.numbers.locks_max as usize);
        assert!(count <= wanted as usize + slack && self.in_flight() <= in_flight.max(limit + slack));
        let has_new = self.states.next_offset < self.log.len() as i64 * BATCH && self.in_flight() < limit;
        assert!(count > 0 || !(has_retry || has_new), "a record was available");
        count
    }

    fn apply(&mut self, offset: i64, action: i8) {
        let mut entry = self.model.remove(&offset).unwrap();
        match action {
            ACCEPT => return self.counts.accepted += 1,
            RENEW => entry.until_ms = self.now_ms + LOCK_MS + 1,
            RETURN => (entry.holder, entry.until_ms) = (None, 0),
            RELEASE if i32::from(entry.failures) + 1 < self.settings.numbers.attempts_max => {
                let delay_ms = (self.settings.retry_delay_ms as u64) << entry.failures;
                entry = Entry {
                    failures: entry.failures + 1,
                    holder: None,
                    until_ms: self.now_ms + delay_ms + delay_ms.min(1),
                };
            }
            _ => {
                *if action == REJECT { &mut self.counts.rejected } else { &mut self.counts.exhausted } += 1;
                return self.die(offset, true);
            }
        }
        self.model.insert(offset, entry);
    }

    fn locked(&self, is_chosen: impl Fn(i64, u64) -> bool) -> Vec<i64> {
        self.model
            .iter()
            .filter(|(_, entry)| entry.holder.is_some_and(|token| is_chosen(token, entry.until_ms)))
            .map(|(offset, _)| *offset)
            .collect()
    }

    /// Acknowledges a range that begins at a locked record, and may go on into those of others.
    fn acknowledge(&mut self) {
        let locked = self.locked(|_, _| true);
        let Some(&first) = locked.get(self.random.below(locked.len() as u64 + 1) as usize) else { return };
        let (token, offsets) = (self.model[&first].holder.unwrap(), first..first + self.random.between(1, 6) as i64);
        let types: Vec<_> = offsets
            .clone()
            .map(|_| [ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW][self.random.below(6) as usize])
            .collect();
        let own = self.locked(|holder, _| holder == token);
        if self.random.one_in(2) {
            let range = AcknowledgedRange { first_offset: first, last_offset: offsets.end - 1, types: types.clone() };
            let is_done = self.run(|states, at| states.acknowledge(&Holder::Token(token), &[range], at)).is_ok();
            assert_eq!(is_done, offsets.clone().all(|offset| own.contains(&offset)));
            return offsets.zip(types).filter(|_| is_done).for_each(|(offset, action)| self.apply(offset, action));
        }
        let action = if self.random.one_in(8) { RETURN } else { types[0] };
        let mut locks: Vec<_> =
            offsets.filter(|offset| own.contains(offset)).map(|offset| HeldLock { offset, token }).collect();
        locks.insert(0, HeldLock { offset: first, token: -1 });
        for _repeated in 0..2 {
            let results = self.run(|states, at| states.settle(&locks, action, None, at)).unwrap();
            assert!(results[0] != SETTLED && results[1..].iter().all(|result| *result == SETTLED));
        }
        locks[1..].iter().for_each(|lock| self.apply(lock.offset, action));
    }

    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        self.run(RecordStates::tick);
        self.locked(|_, until_ms| until_ms <= self.now_ms).into_iter().for_each(|offset| self.apply(offset, RELEASE));
    }

    fn write_letters(&mut self, count: usize) {
        let written = self.dying.drain(..count).zip(self.states.letter_number..);
        self.letters.extend(written.map(|(offset, number)| LetterOrigin { number, offset }));
        self.states.letters_written(count as i64);
    }

    fn step(&mut self, token: i64) {
        match self.random.below(24) {
            0..3 => self.log.push(
                [Content::Nothing, Content::Old]
                    .get(self.random.below(9) as usize)
                    .copied()
                    .unwrap_or(Content::Records),
            ),
            3..8 => drop(self.fetch(token, self.random.between(1, 12) as i64)),
            8..11 => self.pass(self.random.below(30)),
            11 => self.write_letters(self.random.between(0, self.dying.len() as u64) as usize),
            12 => {
                self.states = RecordStates::decode(&self.states.encode(self.now_ms, 7), self.now_ms, 7).unwrap();
                self.locked(|_, _| true).into_iter().for_each(|offset| self.apply(offset, RETURN));
            }
            13 => self.log_start = (self.log_start + self.random.below(12) as i64).min(self.log.len() as i64 * BATCH),
            14 => {
                let token = self.model.values().find_map(|entry| entry.holder).unwrap_or(0);
                self.run(|states, at| states.release_all(&Holder::Token(token), at));
                self.locked(|holder, _| holder == token).into_iter().for_each(|offset| self.apply(offset, RELEASE));
            }
            15 | 16 if self.settings.lists_dead => self.manage(token),
            15 => {
                self.states.redrive(&self.letters, self.log_start);
                for letter in self.letters[self.redriven..].iter().filter(|letter| letter.offset >= self.log_start) {
                    assert!(self.model.insert(letter.offset, Entry::default()).is_none());
                    self.counts.redriven += 1;
                }
                self.redriven = self.letters.len();
            }
            _ => self.acknowledge(),
        }
    }

    fn compare(&mut self) {
        let (before, end) = (self.model.len(), self.log.len() as i64 * BATCH);
        self.model.retain(|offset, entry| *offset >= self.log_start || entry.holder.is_some());
        self.counts.removed += (before - self.model.len()) as i64 + (self.log_start - self.states.next_offset).max(0);
        self.states.follow_log_start(self.log_start);
        self.forgotten +=
            self.listed.extract_if(..self.log_start, |_, _| true).filter(|(_, failed)| *failed).count() as i64;
        assert!(self.states.dead.available(0..end, None).eq(self.listed.keys().copied()));
        assert_eq!(self.states.dead.forgotten, self.forgotten);
        let (status, counts) = (self.states.status(end), &self.counts);
        let delayed =
            self.model.values().filter(|entry| entry.holder.is_none() && entry.until_ms > self.now_ms).count();
        assert_eq!(
            (&status.counts, status.in_progress, status.delayed),
            (counts, self.locked(|_, _| true).len() as i64, delayed as i64)
        );
        assert_eq!(status.start_offset, self.model.keys().next().copied().unwrap_or(self.states.next_offset));
        assert!(self.states.letters.iter().flat_map(|letters| letters.offsets.clone()).eq(self.dying.iter().copied()));
        assert_eq!(
            status.waiting
                + status.in_progress
                + status.delayed
                + counts.accepted
                + counts.dead()
                + counts.removed
                + counts.skipped,
            end
        );
    }
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn every_record_ends_as_accepted_dead_or_counted() {
    for seed in 0..std::env::var("SEEDS").map_or(200, |seeds| seeds.parse().unwrap()) {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for token in 1..400 {
            let (counts, sequence) = (world.counts.clone(), world.states.sequence);
            world.step(token);
            assert!(counts == world.counts || sequence < world.states.sequence, "a change would not be stored");
            world.compare();
        }
        for token in 400..900 {
            world.pass(1000);
            world.write_letters(world.dying.len());
            world.compare();
            world.fetch(token, 20);
            let locks: Vec<_> =
                world.locked(|_, _| true).into_iter().map(|offset| HeldLock { offset, token }).collect();
            world.run(|states, at| states.settle(&locks, ACCEPT, None, at)).unwrap();
            locks.iter().for_each(|lock| world.apply(lock.offset, ACCEPT));
        }
        assert_eq!(world.states.start_offset(), world.log.len() as i64 * BATCH);
    }
}

#[test]
fn a_damaged_state_is_refused_or_usable() {
    let mut world = World::new(3);
    (1..300).for_each(|token| {
        world.step(token);
        world.compare();
    });
    let good = world.states.encode(0, 0);
    assert!((0..good.len()).all(|len| RecordStates::decode(&good[..len], 0, 0).is_none()));
    for _ in 0..20_000 {
        let mut bytes = good.clone();
        bytes[world.random.below(good.len() as u64) as usize] = world.random.u64() as u8;
        if let Some(mut states) = RecordStates::decode(&bytes, 0, 0) {
            states.follow_log_start(40);
            assert!(states.status(100).start_offset <= states.next_offset);
        }
    }
}

#[test]
fn a_wrong_clock_never_lengthens_a_delay() {
    let mut world = World::new(0);
    (world.settings, world.log) = (settings(), vec![Content::Records]);
    world.fetch(1, BATCH);
    world.run(|states, at| states.settle(&[HeldLock { offset: 0, token: 1 }], RELEASE, Some(999), at)).unwrap();
    let stored = world.states.encode(0, 50_000);
    assert_eq!(
        [0, 50_400, 90_000].map(|wall_ms| RecordStates::decode(&stored, 5, wall_ms).unwrap().due_ms()),
        [1005, 605, u64::MAX]
    );
}

#[test]
fn a_withdrawn_token_returns_its_records_and_acquires_no_more() {
    let (mut world, spans) = (World::new(0), [Span { offsets: 0..4, content: Content::Records, batch_epoch: 0 }]);
    world.settings = settings();
    let acquire = |world: &mut World, token| {
        let (mut demand, mut acquired) = (Demand::exact(Holder::Token(token), 1000, 2, 1), Vec::new());
        world.run(|states, at| states.offer(&spans, &mut demand, &mut acquired, at));
        Vec::from_iter(acquired.iter().map(|range| (range.first_offset, range.delivery_count)))
    };
    assert_eq!([acquire(&mut world, 1), acquire(&mut world, 2)], [[(0, 1)], [(2, 1)]]);
    let whole = HeldLock { offset: tidemark_wire::queue::WHOLE_TOKEN, token: 2 };
    world.run(|states, at| states.settle(&[whole], RETURN, None, at)).unwrap();
    assert_eq!([acquire(&mut world, 2), acquire(&mut world, 3)], [vec![], vec![(2, 1)]]);
}

/// Fetches, some of which name offsets, meet keys, times, retries and new leaders that have lost the last changes.
#[test]
#[ignore = "it takes long: .ci/run suites"]
fn keys_keep_their_order_and_no_record_comes_early() {
    const END: i64 = 120;
    for seed in 0..100 {
        let mut world = World::new(seed);
        let random = world.random.clone();
        let log: Vec<_> = (0..END)
            .map(|_| match random.below(6) {
                0 => Conditions::default(),
                1 => Conditions { due_wall_ms: Some(random.below(400) as i64), ..Conditions::default() },
                key => Conditions { key: Some(key), ..Conditions::default() },
            })
            .collect();
        let (mut stored, mut locks, mut last) = (world.states.encode(0, 0), Vec::new(), BTreeMap::new());
        for token in 0..6000 {
            world.pass(random.below(2));
            match random.below(50) {
                0 => {
                    (world.states, world.stored_sequence) = (RecordStates::decode(&stored, world.now_ms, 0).unwrap(), 0)
                }
                1..15 => {
                    (stored, world.stored_sequence) = (world.states.encode(world.now_ms, 0), world.states.sequence)
                }
                15..35 if !locks.is_empty() => {
                    let lock = locks.swap_remove(random.below(locks.len() as u64) as usize);
                    let action = [ACCEPT, ACCEPT, RELEASE, RETURN, REJECT][random.below(5) as usize];
                    world.run(|states, at| states.settle(&[lock], action, None, at)).unwrap();
                }
                _ => {
                    world.states.letters_written(world.states.unwritten_letters());
                    let found: Vec<_> =
                        (world.states.first_unexamined()..END).map(|offset| (offset, log[offset as usize])).collect();
                    world.states.examined(&found, END);
                    let only: Vec<_> = (0..END * (token % 2)).filter(|_| random.one_in(9)).collect();
                    let mut demand = Demand { only, ..Demand::exact(Holder::Token(token), LOCK_MS as i32, 3, 1) };
                    let (span, mut acquired) =
                        (Span { offsets: 0..END, content: Content::Records, batch_epoch: 0 }, Vec::new());
                    world.run(|states, at| states.offer(&[span], &mut demand, &mut acquired, at));
                    for offset in acquired.iter().flat_map(|range| range.first_offset..=range.last_offset) {
                        let Conditions { key, due_wall_ms, .. } = log[offset as usize];
                        assert!(
                            due_wall_ms <= Some(world.now_ms as i64) && demand.first_wanted(offset) == Some(offset)
                        );
                        let waits_for =
                            |earlier: i64| log[earlier as usize].key == key && world.states.run_at(earlier).is_some();
                        assert!(
                            key.is_none() || (!(0..offset).any(waits_for) && last.insert(key, offset) <= Some(offset)),
                            "seed {seed}"
                        );
                        locks.push(HeldLock { offset, token });
                    }
                }
            }
        }
        assert_eq!(world.states.start_offset(), END, "seed {seed}");
    }
}

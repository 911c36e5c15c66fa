//! The topic of the model, and the changes that happen to it.

use tidemark_record::{Compression, TransactionResult};
use uuid::Uuid;

use super::log::Log;

/// Seeded choices.
#[derive(Debug)]
pub struct Random(tidemark_system::Random);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(tidemark_system::Random::seeded(seed))
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }

    pub fn offset_below(&mut self, bound: i64) -> i64 {
        self.below(bound.max(1) as usize) as i64
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Append,
    /// Appends a batch that has many records or large ones, and compresses a hundredfold if it has a codec.
    AppendHuge,
    AppendInTransaction,
    EndTransaction,
    Compact,
    Delete,
    Gap,
    AddPartition,
    Elect,
    /// The next request loses its connection.
    Cut,
    Restore,
    Recreate,
}

pub const CHANGES: [Change; 12] = {
    use Change::*;
    [
        Append,
        AppendHuge,
        AppendInTransaction,
        EndTransaction,
        Compact,
        Delete,
        Gap,
        AddPartition,
        Elect,
        Cut,
        Restore,
        Recreate,
    ]
};

#[derive(Debug)]
pub struct World {
    pub random: Random,
    /// The partitions of each topic that has had the name. The last one exists.
    pub topics: Vec<Vec<Log>>,
    /// The changes that may happen, and how many are left.
    pub changes: Vec<Change>,
    pub changes_left: usize,
    pub is_cut: bool,
    pub now_ms: i64,
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let count = random.pick(&[1, 2, 3, 5, 40]);
        let topics = vec![(0..count).map(|at| Log::new(1 + at % 2)).collect()];
        Self { random, topics, changes: Vec::new(), changes_left: 0, is_cut: false, now_ms: 1000 }
    }

    pub fn id(&self) -> Uuid {
        Uuid::from_u128(self.topics.len() as u128)
    }

    pub fn logs(&self) -> &[Log] {
        self.topics.last().unwrap()
    }

    /// Makes a few changes, or none.
    pub fn stir(&mut self) {
        while self.changes_left > 0 && self.random.one_in(2) {
            self.changes_left -= 1;
            let change = if self.random.one_in(3) { Change::Append } else { self.random.pick(&self.changes) };
            self.apply(change);
        }
    }

    pub fn apply(&mut self, change: Change) {
        let records = self.records(change == Change::AppendHuge);
        let (random, logs) = (&mut self.random, self.topics.last_mut().unwrap());
        let (codec, count) = (random.pick(&Compression::ALL), logs.len());
        // Most partitions of a large topic stay empty.
        let busy = if random.one_in(4) { count } else { count.min(4) };
        let log = &mut logs[(count - busy + random.below(busy) + 2) % count];
        match change {
            Change::Append | Change::AppendHuge => log.append(&records, codec, None),
            Change::AppendInTransaction => log.append(&records, codec, Some(random.offset_below(3))),
            Change::EndTransaction if !log.open.is_empty() => {
                let result = random.pick(&[TransactionResult::Commit, TransactionResult::Abort]);
                log.end_transaction(random.below(log.open.len()), result);
            }
            Change::Compact => {
                let kept_one_in = random.pick(&[2, 5, 1000]);
                log.compact(|| !random.one_in(kept_one_in));
            }
            Change::Delete => log.delete_below(log.start + random.offset_below(log.visible_end(true) - log.start + 1)),
            Change::Gap => {
                log.begin_gap(random.pick(&[1, 2, 70]), records[0].0);
                log.append(&records, codec, random.pick(&[None, Some(0)]));
            }
            Change::Elect => log.elect(random.pick(&[1, 2, 3])),
            Change::Restore => {
                log.restore(1 + random.below(3));
                log.append(&records, codec, None);
            }
            Change::AddPartition => logs.push(Log::new(random.pick(&[1, 2, 3]))),
            Change::Cut => self.is_cut = true,
            Change::Recreate if random.one_in(4) => {
                let count = count.max(1 + random.below(4));
                self.topics.push((0..count).map(|_| Log::new(1)).collect());
            }
            Change::EndTransaction | Change::Recreate => {}
        }
    }

    /// Returns the timestamps and sizes of a batch. Some devices have a wrong clock.
    fn records(&mut self, is_huge: bool) -> Vec<(i64, usize)> {
        let (count, size) = match is_huge {
            true => self.random.pick(&[(300, 200), (3, 40_000), (1, 150_000)]),
            false => (1 + self.random.below(6), self.random.below(60)),
        };
        let mut record = || {
            self.now_ms += self.random.offset_below(3);
            let error = if self.random.one_in(12) { self.random.offset_below(1000) - 500 } else { 0 };
            (self.now_ms + error, size)
        };
        (0..count).map(|_| record()).collect()
    }

    /// Ends all changes and transactions.
    pub fn settle(&mut self) {
        self.changes_left = 0;
        for log in self.topics.last_mut().unwrap() {
            while !log.open.is_empty() {
                log.end_transaction(0, TransactionResult::Commit);
            }
        }
    }
}

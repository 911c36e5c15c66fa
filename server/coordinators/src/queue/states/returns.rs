//! Remembers where records have become available again, so that a selective reader needs only a cursor.

use std::collections::VecDeque;

/// With more entries, the oldest cursors go back further than they must.
const ENTRIES_MAX: usize = 256;

/// The lowest offset that has returned since each epoch.
#[derive(Debug, Clone, Default)]
pub struct Returns {
    first_epoch: i64,
    /// It rises with each return.
    pub epoch: i64,
    /// Pairs of an epoch and an offset. Both ascend.
    lowest: VecDeque<(i64, i64)>,
}

impl Returns {
    /// A random first epoch makes the cursors of other leaders begin again.
    pub fn new(random: u64) -> Self {
        let epoch = (random >> 2) as i64 + 1;
        Self { first_epoch: epoch, epoch, lowest: VecDeque::new() }
    }

    pub(super) fn note(&mut self, offset: i64) {
        self.epoch += 1;
        self.lowest.truncate(self.lowest.partition_point(|(_, own)| *own < offset));
        self.lowest.push_back((self.epoch, offset));
        if self.lowest.len() > ENTRIES_MAX {
            self.lowest[1].1 = self.lowest[0].1;
            self.lowest.pop_front();
        }
    }

    /// Returns where a reader continues that had come to `offset` in `epoch`.
    pub fn rewind(&self, epoch: i64, offset: i64) -> i64 {
        if !(self.first_epoch..=self.epoch).contains(&epoch) {
            return 0;
        }
        let since = self.lowest.get(self.lowest.partition_point(|(own, _)| *own <= epoch));
        since.map_or(offset, |(_, lowest)| offset.min(*lowest))
    }
}

#[test]
fn a_cursor_goes_back_to_every_record_that_has_returned() {
    let (random, mut returns) = (tidemark_system::Random::seeded(1), Returns::new(400));
    let offsets: Vec<i64> = (0..2000).map(|step| step + random.below(5) as i64).collect();
    offsets.iter().for_each(|offset| returns.note(*offset));
    for (seen, epoch) in (0..offsets.len()).zip(101..) {
        let (needed, rewound) = (*offsets[seen..].iter().min().unwrap(), returns.rewind(epoch, 9000));
        assert!(rewound == needed || (rewound < needed && offsets.len() - seen >= ENTRIES_MAX));
    }
    assert_eq!([returns.epoch, 7].map(|epoch| returns.rewind(epoch, 9000)), [9000, 0]);
}

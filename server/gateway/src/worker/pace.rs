//! Decides how many records a worker acquires before its members have room for them. A fast member that takes one record at a
//! time would otherwise cost a request and a sync for each.

use std::time::Duration;

/// A record that was acquired in advance returns to its group after this time.
pub(super) const AHEAD_HOLD: Duration = Duration::from_millis(20);
/// The members are expected to take the records within this time.
const AHEAD_FOR: Duration = Duration::from_millis(5);
/// A few quick requests say little about the next one.
const STREAK_MIN: u32 = 32;
const AHEAD_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Pace {
    /// The number of acquisitions in a row that have followed each other closely and have got all they asked for.
    streak: u32,
    last_count: usize,
}

impl Pace {
    /// Returns the number for an acquisition that begins so long after the last.
    pub fn ahead(&mut self, elapsed: Duration) -> usize {
        if elapsed >= AHEAD_HOLD {
            self.forget();
        }
        let expected = self.last_count * AHEAD_FOR.as_micros() as usize / elapsed.as_micros().max(1) as usize;
        if self.streak < STREAK_MIN { 0 } else { expected.min(2 * self.last_count - 1).min(AHEAD_MAX) }
    }

    pub fn note(&mut self, count: usize, is_full: bool) {
        self.streak = if is_full { self.streak.saturating_add(1) } else { 0 };
        self.last_count = count;
    }

    pub fn forget(&mut self) {
        self.streak = 0;
    }
}

#[test]
fn only_a_member_that_has_been_fast_for_a_while_gets_records_in_advance() {
    let run = |each: Duration| {
        let (mut pace, mut count) = (Pace::default(), 0);
        Vec::from_iter((0..50).map(|_| {
            count = 1 + pace.ahead(each * count as u32);
            pace.note(count, true);
            count - 1
        }))
    };
    let [fast, moderate, slow] = [50, 1000, 6000].map(|micros| run(Duration::from_micros(micros)));
    assert_eq!(fast[30..40], [0, 0, 1, 3, 7, 15, 31, 63, 64, 64]);
    assert_eq!((moderate[49], slow.iter().sum::<usize>()), (5, 0));
}

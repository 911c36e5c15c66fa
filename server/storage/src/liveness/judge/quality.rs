//! Counts the recent pings to one broker that were late. A link that loses packets never falls silent.

use std::time::Duration;

/// The pings of five leases are counted.
const WINDOW: u32 = 20;
const POOR_FROM: u32 = 5;
const GOOD_UP_TO: u32 = 1;

#[derive(Debug, Default)]
pub(super) struct Quality {
    /// One bit for each tick, which is set if no prompt response has arrived before it.
    late: u32,
    is_awaited: bool,
    round_trip_min: Option<Duration>,
}

impl Quality {
    pub fn tick(&mut self) {
        let was_late = std::mem::replace(&mut self.is_awaited, true);
        self.late = (self.late << 1 | u32::from(was_late)) % (1 << WINDOW);
    }

    /// TCP repeats a lost packet after 200 ms at the earliest, which is more than a sixth of the default lease.
    pub fn note_response(&mut self, round_trip: Duration, lease: Duration) {
        let usual = *self.round_trip_min.insert(self.round_trip_min.unwrap_or(round_trip).min(round_trip));
        self.is_awaited &= round_trip > usual + lease / 6;
    }

    pub fn is_good(&self) -> bool {
        self.late.count_ones() <= GOOD_UP_TO
    }

    pub fn is_poor(&self) -> bool {
        self.late.count_ones() >= POOR_FROM
    }
}

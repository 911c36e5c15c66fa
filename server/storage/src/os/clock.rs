//! The wall clock, which tests can replace. Durations and timeouts use tokio's clock.
//!
//! A machine without a clock battery starts in 1970. A clock can therefore be given a floor, a time that is known to
//! have passed. While the machine's time is below it, the clock counts on from the floor.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicI64, Ordering},
};

use tokio::time::Instant;

/// The machine's time may be this far below the floor, so that small corrections are followed.
const TOLERANCE_MS: i64 = 3_600_000;

/// The time at which the program was built, in milliseconds since 1970.
const BUILD_MS: i64 = match i64::from_str_radix(env!("TIDEMARK_BUILD_SECONDS"), 10) {
    Ok(seconds) => seconds * 1000,
    Err(_) => 0,
};

/// A wall clock; clones share it.
#[derive(Debug, Clone)]
pub struct Clock {
    kind: Kind,
    /// The floor, the estimate from which the clock counts on, and the moment at which they were set.
    floor: Arc<OnceLock<(i64, i64, Instant)>>,
}

#[derive(Debug, Clone)]
enum Kind {
    System,
    Manual(Arc<AtomicI64>),
}

/// One look at a clock. The times are in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reading {
    /// The machine's time.
    pub machine_ms: i64,
    /// The best known time: the machine's, or an estimate that is not later than the true time.
    pub wall_ms: i64,
}

impl Reading {
    /// Whether the machine's time is known to be wrong.
    pub fn is_behind(self) -> bool {
        self.machine_ms != self.wall_ms
    }
}

impl Clock {
    /// The machine's clock.
    pub fn system() -> Self {
        Self { kind: Kind::System, floor: Arc::default() }
    }

    /// A clock that stands still at `now_ms` until it is set.
    pub fn manual(now_ms: i64) -> Self {
        Self { kind: Kind::Manual(Arc::new(AtomicI64::new(now_ms))), floor: Arc::default() }
    }

    /// Milliseconds since 1970. The value can jump in either direction, so do not use it where time must be monotonic.
    pub fn wall_ms(&self) -> i64 {
        self.read().wall_ms
    }

    /// Returns the machine's time and the best known time.
    pub fn read(&self) -> Reading {
        let machine_ms = self.machine_ms();
        let wall_ms = match self.floor.get() {
            Some((floor_ms, estimate_ms, since)) if machine_ms < floor_ms.saturating_sub(TOLERANCE_MS) => {
                estimate_ms.saturating_add(i64::try_from(since.elapsed().as_millis()).unwrap_or(0))
            }
            _ => machine_ms,
        };
        Reading { machine_ms, wall_ms }
    }

    /// Returns whether a time is certainly wrong as the present, because it precedes the program's build date. A manual
    /// clock has no build date.
    pub fn precedes_build(&self, time_ms: i64) -> bool {
        time_ms < self.build_ms() - TOLERANCE_MS
    }

    /// Sets the floor to this time, or to the build date if that is later. Only the first call has an effect.
    pub fn set_floor(&self, passed_ms: i64) {
        self.set_floor_and_estimate(passed_ms, passed_ms);
    }

    /// Like [`Self::set_floor`], but counts on from a later time that has probably passed. That time never makes the
    /// machine's clock count as wrong.
    pub fn set_floor_and_estimate(&self, passed_ms: i64, estimate_ms: i64) {
        let floor_ms = passed_ms.max(self.build_ms());
        self.floor.get_or_init(|| (floor_ms, estimate_ms.max(floor_ms), Instant::now()));
    }

    fn build_ms(&self) -> i64 {
        if matches!(self.kind, Kind::System) { BUILD_MS } else { 0 }
    }

    fn machine_ms(&self) -> i64 {
        match &self.kind {
            Kind::System => {
                let now_ms = tidemark_system::machine_ms();
                #[cfg(feature = "test-hooks")]
                let now_ms = now_ms.saturating_add(super::test_hooks::clock_jump_ms());
                now_ms
            }
            Kind::Manual(now_ms) => now_ms.load(Ordering::Relaxed),
        }
    }

    /// Moves a manual clock; the machine's clock stays as it is.
    pub fn set(&self, now_ms: i64) {
        if let Kind::Manual(at) = &self.kind {
            at.store(now_ms, Ordering::Relaxed);
        }
    }
}

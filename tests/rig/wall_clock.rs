//! Shifts a broker's wall clock through a file that test builds read whenever they need the time.

use std::path::{Path, PathBuf};

/// The variable that names the file to a broker.
pub const WALL_CLOCK: &str = "TIDEMARK_TEST_CLOCK";

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
/// The sizes of clock jumps, from minutes to years.
const JUMPS_MS: [i64; 6] = [MINUTE_MS, 10 * MINUTE_MS, 150 * MINUTE_MS, 2 * DAY_MS, 60 * DAY_MS, 365 * DAY_MS];

/// A clock with an adjustable offset.
#[derive(Debug)]
pub struct WallClock(PathBuf);

impl WallClock {
    /// Creates a clock without an offset.
    ///
    /// # Panics
    /// Panics if the file cannot be created.
    pub fn right(path: &Path) -> Self {
        let clock = Self(path.to_path_buf());
        clock.jump(0);
        clock
    }

    /// Sets the offset. The text has a fixed length, so a reader sees either the old or the new value.
    ///
    /// # Panics
    /// Panics if the file cannot be written.
    pub fn jump(&self, off_ms: i64) {
        let file = std::fs::OpenOptions::new().create(true).truncate(false).write(true).open(&self.0).expect("a clock");
        std::os::unix::fs::FileExt::write_all_at(&file, format!("{off_ms:20}").as_bytes(), 0).expect("a clock");
    }
}

/// A forward or backward jump derived from `pick`.
pub(super) fn jump_ms(pick: u64) -> i64 {
    let random = super::Random::seeded(pick);
    let jump_ms = JUMPS_MS[random.below(JUMPS_MS.len() as u64) as usize] * random.between(1, 9) as i64;
    if random.one_in(2) { -jump_ms } else { jump_ms }
}

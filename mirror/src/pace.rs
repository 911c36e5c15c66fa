//! Sizes the mirror's work to the link: how many bytes one step takes, and how often a cluster is polled.

use std::time::Duration;

/// The time that one step should take. A lost connection repeats at most one step.
pub(crate) const STEP_TIME: Duration = Duration::from_secs(5);
/// The size of a step on a link that is not measured yet, which is five seconds at 50 kbit/s.
const STEP_BYTES_INITIAL: usize = 32 << 10;
const STEP_BYTES_MIN: usize = 4 << 10;
/// A step grows by at most this factor, because a link may be fast only for a short burst.
const GROWTH_MAX: usize = 4;

/// The longest pause of a poll that finds topics, or that shows that the mirror is alive.
pub(crate) const POLL_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The longest time that a fetch waits at an idle source.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(20);

/// The number of bytes that a link carries in the time of one step.
#[derive(Debug, Clone)]
pub(crate) struct StepSize {
    bytes: usize,
    bytes_max: usize,
    time: Duration,
}

impl StepSize {
    pub fn new(time: Duration, bytes_max: usize) -> Self {
        Self { bytes: STEP_BYTES_INITIAL, bytes_max, time }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Estimates the time that the link needs for `bytes`.
    pub fn time_for(&self, bytes: usize) -> Duration {
        self.time.mul_f64(bytes as f64 / self.bytes as f64)
    }

    /// Learns from a step that succeeded. A short step of a few bytes says nothing about the link.
    pub fn observe(&mut self, bytes: usize, took: Duration) {
        let possible = (bytes as f64 * self.time.div_duration_f64(took)) as usize;
        let size = match took > self.time {
            true => possible.min(self.bytes),
            false if bytes < self.bytes / GROWTH_MAX => self.bytes,
            false => possible.clamp(self.bytes, self.bytes.max(bytes).saturating_mul(GROWTH_MAX)),
        };
        self.bytes = size.min(self.bytes_max).max(STEP_BYTES_MIN);
    }

    /// Starts again with small steps, because the link may have become slower than it was measured.
    pub fn distrust(&mut self) {
        self.bytes = (self.bytes / 2).clamp(STEP_BYTES_MIN, STEP_BYTES_INITIAL);
    }
}

/// Returns the pause after a poll that took `took`. Polls use at most a twentieth of the link's time, and a tenth of
/// that while the mirror is idle. A nearby cluster is therefore polled at `interval`, and a distant one less often.
pub(crate) fn poll_pause(interval: Duration, took: Duration, is_idle: bool, pause_max: Duration) -> Duration {
    took.saturating_mul(if is_idle { 200 } else { 20 }).min(pause_max).max(interval)
}

/// Returns how long a fetch waits for records. A long wait delays no record, but only partitions that are added.
pub(crate) fn fetch_wait(wait: Duration, round_trip: Duration, is_idle: bool) -> Duration {
    if is_idle { poll_pause(wait, round_trip, true, FETCH_WAIT_MAX) } else { wait }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_approaches_what_the_link_carries_in_its_time() {
        for (bytes_per_second, expected) in [(6250.0, 27_000..28_000), (100.0, 4096..4097), (1e9, 16 << 20..17 << 20)] {
            let mut size = StepSize::new(STEP_TIME, 16 << 20);
            for _ in 0..20 {
                size.observe(size.bytes(), Duration::from_secs_f64(0.6 + size.bytes() as f64 / bytes_per_second));
                size.observe(100, Duration::ZERO);
            }
            assert!(expected.contains(&size.bytes()), "{size:?}");
            size.distrust();
            assert!(size.bytes() <= STEP_BYTES_INITIAL);
        }
    }

    #[test]
    fn only_a_distant_cluster_is_polled_less_often() {
        let pause = |took_ms, is_idle| {
            poll_pause(Duration::from_secs(5), Duration::from_millis(took_ms), is_idle, POLL_PAUSE_MAX).as_secs()
        };
        assert_eq!([pause(1, false), pause(1, true), pause(600, false), pause(600, true)], [5, 5, 12, 60]);
    }
}

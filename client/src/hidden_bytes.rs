//! Estimates how long a written request may still be on its way. A modem, a tunnel or a proxy can accept a whole
//! request at once and deliver it over minutes, and Kafka's protocol has no sign of life in that time.

use std::time::Duration;

use tidemark_system::Mutex;
use tokio::time::Instant;

/// Until it is measured, a link is assumed to carry this much per request timeout: 35 kbit/s by default.
const ASSUMED_BYTES: f64 = 131_072.0;
/// Timeouts lower the assumed speed by at most this factor.
const SLOWDOWN_MAX: f64 = 32.0;
/// A smaller request says little about the speed of the link.
const SAMPLE_BYTES_MIN: usize = 16 << 10;
/// A request may take this many times as long as the last one of its size.
const MARGIN: f64 = 2.0;

/// The time per byte that the link to one cluster is allowed. All connections to that cluster share it.
#[derive(Debug)]
pub(crate) struct HiddenBytes {
    assumed_s_per_byte: f64,
    s_per_byte: Mutex<f64>,
    /// When the silence began that ended in the last timeout.
    silent_since: Mutex<Option<Instant>>,
}

impl HiddenBytes {
    pub fn new(request_timeout: Duration) -> Self {
        let assumed_s_per_byte = request_timeout.as_secs_f64() / ASSUMED_BYTES;
        Self { assumed_s_per_byte, s_per_byte: Mutex::new(assumed_s_per_byte), silent_since: Mutex::default() }
    }

    /// Returns the time that a request of this size gets besides the request timeout.
    pub(super) fn time(&self, bytes: usize) -> Duration {
        Duration::try_from_secs_f64(*self.s_per_byte.lock() * bytes as f64).unwrap_or(Duration::MAX)
    }

    /// Follows a slower link at once and a faster one gradually, because a link may allow short bursts.
    pub(super) fn on_response(&self, bytes: usize, latency: Duration) {
        if bytes >= SAMPLE_BYTES_MIN {
            let mut s_per_byte = self.s_per_byte.lock();
            let measured = MARGIN * latency.as_secs_f64() / bytes as f64;
            *s_per_byte = measured.max(*s_per_byte / 4.0).min(self.assumed_s_per_byte * SLOWDOWN_MAX);
        }
    }

    /// Gives the retry more time, in case the link was slow and not dead.
    pub(super) fn on_timeout(&self, bytes: usize, silent_since: Instant) {
        *self.silent_since.lock() = Some(silent_since);
        if bytes >= SAMPLE_BYTES_MIN {
            let mut s_per_byte = self.s_per_byte.lock();
            *s_per_byte = (*s_per_byte * 2.0).clamp(self.assumed_s_per_byte, self.assumed_s_per_byte * SLOWDOWN_MAX);
        }
    }

    /// Whether a connection has timed out that fell silent after this time.
    pub(super) fn has_failed_after(&self, time: Instant) -> bool {
        self.silent_since.lock().is_some_and(|since| since >= time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_allowance_vanishes_on_a_fast_link_and_grows_after_timeouts() {
        let (hidden, bytes) = (HiddenBytes::new(Duration::from_secs(30)), 1 << 20);
        assert_eq!(hidden.time(bytes).as_secs(), 240);
        hidden.on_response(100, Duration::ZERO);
        assert_eq!(hidden.time(bytes).as_secs(), 240, "a small request is not a measurement");
        (0..5).for_each(|_| hidden.on_response(bytes, Duration::from_millis(10)));
        assert_eq!(hidden.time(bytes).as_secs(), 0);
        let after_timeouts = [(); 8].map(|()| {
            hidden.on_timeout(bytes, Instant::now());
            hidden.time(bytes).as_secs()
        });
        assert_eq!(after_timeouts, [240, 480, 960, 1920, 3840, 7680, 7680, 7680]);
    }
}

//! Adapts the number of unacknowledged bytes to the speed of the link. A lost connection repeats what is in flight, so a
//! fixed window that fills a fast link would waste many minutes of a slow one.

use std::time::Duration;

use crate::pace::STEP_TIME;

const INITIAL_BYTES: usize = 128 << 10;
const FETCH_BYTES_MAX: usize = 2 << 20;
/// Well below a connection's limit on requests in flight.
const REQUESTS_MAX: usize = 32;
/// A slower acknowledgement halves the window.
const LATENCY_MAX: Duration = STEP_TIME;

/// The appends in flight, and their current limit.
#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    size_max: usize,
    bytes: usize,
    requests: usize,
}

impl Window {
    pub fn new(size_max: usize) -> Self {
        Self { size: INITIAL_BYTES.min(size_max), size_max, bytes: 0, requests: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= self.size.max(1) || self.requests >= REQUESTS_MAX
    }

    /// Returns the size of the next fetch. Under a bandwidth limit, that is a quarter of a second's worth.
    pub fn fetch_bytes(&self, bytes_per_second: Option<u64>) -> i32 {
        let allowed = bytes_per_second.and_then(|rate| usize::try_from(rate / 4).ok()).unwrap_or(usize::MAX);
        (self.size / 2).min(allowed).clamp(1, FETCH_BYTES_MAX) as i32
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.requests += 1;
    }

    /// Removes a request. `latency` is `None` if it got no response.
    pub fn remove(&mut self, bytes: usize, latency: Option<Duration>) {
        let size = match latency {
            None => 0,
            Some(latency) if latency > LATENCY_MAX => self.size / 2,
            // A trickle of small requests does not show that the link could carry more.
            Some(_) if self.bytes < self.size / 8 => self.size,
            Some(_) => self.size.saturating_add(bytes),
        };
        self.size = size.max(INITIAL_BYTES).min(self.size_max);
        self.cancel(bytes);
    }

    /// Removes a request that was not sent.
    pub fn cancel(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.requests -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_grows_on_a_fast_link_and_stays_below_the_timeout_on_a_slow_one() {
        for (bytes_per_second, expected) in [(20_000.0, 0..600_000), (1e9, 16 << 20..17 << 20)] {
            let mut window = Window::new(16 << 20);
            for _ in 0..100 {
                let bytes = window.size;
                window.add(bytes);
                assert!(window.is_full());
                window.remove(bytes, Some(Duration::from_secs_f64(bytes as f64 / bytes_per_second)));
            }
            assert!(expected.contains(&window.size), "{window:?}");
            window.add(1);
            window.remove(1, None);
            assert_eq!(window.size, INITIAL_BYTES);
        }
    }
}

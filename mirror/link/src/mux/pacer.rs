//! Limits the bytes in flight to what fills the way and a short queue.
//!
//! Modems, proxies and load balancers buffer seconds or minutes of data, and TCP fills these buffers. The receiver
//! therefore reports when bytes have arrived. The difference between that time and the time of sending, compared with
//! its lowest value, is the time spent in queues in this direction; the offset between the two clocks cancels out.

use std::collections::VecDeque;

/// The receiver reports once it has this many bytes, so small messages cost no extra packet.
pub(super) const REPORTED_BYTES_MIN: usize = 1 << 10;
/// The time that bytes should wait in queues. It also absorbs pauses of either process.
const QUEUE_MS: u64 = 250;
const WINDOW_BYTES_MIN: u64 = 4 << 10;
const WINDOW_BYTES_INITIAL: u64 = 16 << 10;
const WINDOW_BYTES_MAX: u64 = 32 << 20;
/// A short burst may pass faster than the link is, so the window grows by at most this factor per round trip.
const GROWTH_MAX: u64 = 4;
/// After this time without a full window, the link may have become slower than it was measured.
const WINDOW_AGE_MS_MAX: u64 = 5_000;
/// Routes change and clocks drift, so the queues are emptied this often to measure the lowest delay again.
const BASE_AGE_MS_MAX: u64 = 30_000;
/// Writes may be this far ahead of their times, so a timer that is late costs nothing.
const BURST_MS: u64 = 20;
const WRITES_MAX: usize = 4096;

/// A write whose arrival has not been reported.
#[derive(Debug, Clone, Copy)]
struct Write {
    /// The bytes that were sent up to its end, and those that had arrived before it began.
    sent: u64,
    arrived_before: u64,
    at_ms: u64,
    found_no_queue: bool,
}

/// The times are milliseconds since the connection began.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    sent: u64,
    arrived: u64,
    writes: VecDeque<Write>,
    /// The window, and when it was measured.
    measured: Option<(u64, u64)>,
    /// The lowest delay, and when the queues were last known to be empty.
    base: Option<(u32, u64)>,
    pub round_trip_ms: u64,
    /// The time of the next write in microseconds. Reports that have waited behind the other side's data arrive in bursts,
    /// and writes that followed them at once would find a queue on a link that is not full.
    next_write_us: u64,
}

impl Pacer {
    pub fn window(&self, now_ms: u64) -> usize {
        let recent = |(bytes, at_ms): (u64, u64)| {
            if now_ms - at_ms < WINDOW_AGE_MS_MAX { bytes } else { bytes.min(WINDOW_BYTES_INITIAL) }
        };
        self.measured.map_or(WINDOW_BYTES_INITIAL, recent) as usize
    }

    /// Whether so many bytes are in flight that the receiver will report them.
    pub fn awaits_report(&self) -> bool {
        self.sent - self.arrived >= REPORTED_BYTES_MIN as u64
    }

    /// Returns how long the next write has to wait.
    pub fn pause_ms(&self, now_ms: u64) -> u64 {
        (self.next_write_us / 1000).saturating_sub(now_ms + BURST_MS)
    }

    /// Returns how many bytes may be sent now.
    pub fn room(&self, now_ms: u64) -> usize {
        let in_flight = (self.sent - self.arrived) as usize;
        let must_drain =
            in_flight >= REPORTED_BYTES_MIN && self.base.is_some_and(|(_, at_ms)| now_ms - at_ms > BASE_AGE_MS_MAX);
        if must_drain || self.pause_ms(now_ms) > 0 || self.writes.len() >= WRITES_MAX {
            0
        } else {
            self.window(now_ms).saturating_sub(in_flight)
        }
    }

    pub fn on_sent(&mut self, bytes: usize, now_ms: u64) {
        let found_no_queue = self.sent - self.arrived < REPORTED_BYTES_MIN as u64;
        self.sent += bytes as u64;
        // A window is spread over nine tenths of a round trip.
        let takes_us = bytes as u64 * self.round_trip_ms * 900 / self.window(now_ms) as u64;
        self.next_write_us = self.next_write_us.max(now_ms * 1000) + takes_us.min(QUEUE_MS * 1000);
        self.writes.push_back(Write { sent: self.sent, arrived_before: self.arrived, at_ms: now_ms, found_no_queue });
        if let Some((_, at_ms)) = self.base.as_mut().filter(|_| found_no_queue) {
            *at_ms = now_ms;
        }
    }

    pub fn on_arrived(&mut self, bytes: u32, their_ms: u32, now_ms: u64) -> Result<(), &'static str> {
        let before = self.arrived;
        self.arrived = Some(before + u64::from(bytes))
            .filter(|all| *all <= self.sent)
            .ok_or("the other side reported more bytes than were sent")?;
        let mut is_new_base = false;
        let write = loop {
            let Some(write) = self.writes.front_mut().filter(|_| bytes > 0) else { return Ok(()) };
            is_new_base |= std::mem::take(&mut write.found_no_queue);
            if write.sent >= self.arrived {
                break *write;
            }
            self.writes.pop_front();
        };
        let delay = their_ms.wrapping_sub(write.at_ms as u32);
        let (base, _) = self.base.get_or_insert((delay, now_ms));
        if is_new_base || (delay.wrapping_sub(*base) as i32) < 0 {
            *base = delay;
        }
        let round_trip_ms = (now_ms - write.at_ms).max(1);
        let queue_ms = u64::from(delay.wrapping_sub(*base)).min(round_trip_ms);
        let (carried, window) = (self.arrived - write.arrived_before, self.window(now_ms) as u64);
        let wanted =
            (carried.saturating_mul(round_trip_ms - queue_ms + QUEUE_MS) / round_trip_ms).min(carried * GROWTH_MAX);
        // On a very slow link, a write and the bytes that are not reported yet take as long as the queue should.
        let wanted = wanted + 2 * REPORTED_BYTES_MIN as u64;
        self.round_trip_ms = round_trip_ms;
        // A sender that has little to send learns nothing about the link.
        if queue_ms > QUEUE_MS || wanted >= window {
            self.measured = Some((wanted.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX), now_ms));
        } else if carried >= window / 2 {
            self.measured = Some((window, now_ms));
        }
        Ok(())
    }
}

//! The work of a topic reader between two events: it fetches, decodes and waits.

use std::time::Duration;

use futures_util::{FutureExt, future::BoxFuture};
use tokio::{
    task::yield_now,
    time::{Instant, timeout},
};

use super::{
    Bound, Next, Order, TopicReader,
    lane::{Lane, State},
    scan::Step,
};
use crate::{
    FetchLimits, ReadError, Visitor,
    reader::{SharedReads, batches::FetchKind, fetch::Wanted},
};

/// How often a reader that follows a whole topic looks for new partitions.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// How often idle partitions are fetched while others keep the reader busy.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The size of a waiting fetch. It is small, because many readers may wait and none has reserved memory.
const WAIT_BYTES: usize = 24 * 1024;
/// The usual limits on the decoded records of one partition, and the limit if its batches must be fetched again.
const WINDOW_BYTES_MIN: usize = 4 * 1024;
const WINDOW_BYTES_MAX: usize = 256 * 1024;
const EVICTED_WINDOW_BYTES_MAX: usize = 4 << 20;

/// What a reader remembers between its steps.
#[derive(Debug)]
pub(super) struct Progress {
    /// Whether it has returned an event, waited, or found a new partition.
    pub has_begun: bool,
    /// Since when the logs end before the range of a reader that does not follow.
    pub stalled_since: Option<Instant>,
    /// The largest first batch of the last responses. A broker sends nothing for a partition whose share is smaller.
    pub batch_bytes: usize,
    /// The lane that goes first with [`Order::Arrival`].
    turn: usize,
    /// The bytes that were decoded since other tasks could run.
    work: usize,
    refreshed: Instant,
    idle_fetched: Instant,
}

impl Progress {
    pub fn new(now: Instant) -> Self {
        Self {
            has_begun: false,
            stalled_since: None,
            batch_bytes: 0,
            turn: 0,
            work: 0,
            refreshed: now,
            idle_fetched: now,
        }
    }
}

impl TopicReader {
    /// Does one step towards the next event while [`Self::peek`] says [`Next::Unknown`]. It waits for no new records.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub fn load(&mut self) -> BoxFuture<'_, Result<(), ReadError>> {
        self.load_or_lend(None)
    }

    /// Like [`Self::load`], but a reader in [`Order::Arrival`] passes the records that it decodes to `visit`, until that
    /// returns false. They then count as returned. This is several times faster than taking them one by one.
    #[doc(hidden)]
    pub fn lend<'a>(&'a mut self, visit: &'a mut Visitor<'a>) -> BoxFuture<'a, Result<(), ReadError>> {
        let is_allowed = self.config.order == Order::Arrival;
        self.load_or_lend(is_allowed.then_some(visit))
    }

    fn load_or_lend<'a>(&'a mut self, visit: Option<&'a mut Visitor<'a>>) -> BoxFuture<'a, Result<(), ReadError>> {
        Box::pin(async move {
            let Some((state, at)) = self.first().filter(|_| self.peek() == Next::Unknown) else { return Ok(()) };
            if state == State::Failed {
                return self.change(at, |lane| lane.error.take()).map_or(Ok(()), |error| Err(*error));
            }
            if self.merge.lanes()[at].scan.has_input() {
                let next_in_turn = self.merge.in_state(state, self.progress.turn).next();
                self.decode(next_in_turn.filter(|_| state == State::Decodable).unwrap_or(at), visit);
                if self.config.reads_ahead && !self.batches.is_fetching(FetchKind::Exclusive) {
                    self.fetch(None);
                }
                self.fetch_idle();
                self.batches.receive().now_or_never();
                self.absorb();
                if self.progress.work >= WINDOW_BYTES_MAX {
                    self.progress.work = 0;
                    yield_now().await;
                }
                return Ok(());
            }
            self.fetch(Some(at));
            self.fetch_idle();
            if self.config.follows && self.config.order == Order::Arrival {
                // A broker that does not respond must not hide the new records of other brokers.
                let _ = timeout(IDLE_INTERVAL, self.batches.receive()).await;
            } else {
                self.batches.receive().await;
            }
            self.absorb();
            Ok(())
        })
    }

    /// Waits up to `wait_max` for new records while [`Self::peek`] says [`Next::CaughtUp`]. It may return earlier
    /// without any. Readers of one client that wait equally long at the same positions share their requests.
    ///
    /// # Errors
    /// The reader does not follow, and a log has ended before its range for the client's retry timeout.
    pub fn wait(&mut self, wait_max: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let Some((State::Idle, first)) = self.first().filter(|_| self.notices.is_empty()) else { return Ok(()) };
            let (now, lane) = (Instant::now(), &self.merge.lanes()[first]);
            let stalled = now - *self.progress.stalled_since.get_or_insert(now);
            if let Some(bounds) =
                lane.bounds.filter(|_| !self.config.follows && stalled > self.client.cluster().retry().timeout)
            {
                let (topic, partition, offset) = (self.topic.clone(), lane.partition, lane.offsets.end);
                self.progress.stalled_since = None;
                return Err(ReadError::OffsetOutOfRange {
                    topic,
                    partition,
                    offset,
                    earliest: bounds.log_start_offset,
                    latest: bounds.end,
                });
            }
            self.progress.has_begun = true;
            self.refresh();
            let is_timed = self.config.partitions.is_none()
                || !self.config.follows
                || matches!(self.config.to, Bound::Timestamp(_));
            self.set_limits(WAIT_BYTES, WAIT_BYTES, if is_timed { wait_max.min(REFRESH_INTERVAL) } else { wait_max });
            let idle =
                self.merge.in_state(State::Idle, 0).map(|at| (&*self.topic, self.merge.lanes()[at].partition, true));
            self.batches.start(idle, FetchKind::SharedWait);
            self.batches.receive().await;
            self.progress.idle_fetched = Instant::now();
            self.absorb();
            Ok(())
        })
    }

    /// Decodes one window of a lane, and makes room for it.
    fn decode(&mut self, at: usize, visit: Option<&mut Visitor<'_>>) {
        let (config, lane) = (&self.config, &self.merge.lanes()[at]);
        let sharing = if config.order == Order::Arrival { 1 } else { self.merge.active() };
        let room = match lane.was_evicted || lane.backward.is_some() {
            true => EVICTED_WINDOW_BYTES_MAX,
            false => (config.fetch_bytes / sharing).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX),
        };
        let (room, timestamps) = (room.min(config.memory_bytes / sharing / 2), config.timestamps());
        let mut step = Step { timestamps: timestamps.as_ref(), room, takes_first: false, work: 0, visit };
        self.merge.change(at, |lane| lane.decode(&self.topic, &mut step));
        if step.visit.is_some() && step.work > 0 {
            self.progress.has_begun = true;
            self.progress.stalled_since = None;
        }
        self.progress.work += step.work.max(1024);
        if config.order == Order::Arrival {
            self.progress.turn = at + usize::from(!self.merge.lanes()[at].scan.is_inside_batch());
        }
        for changed in self.merge.evict(self.config.memory_bytes, at).into_iter().chain([at]) {
            self.change(changed, |_| ());
        }
    }

    /// Fetches the lanes whose next record is unknown, beginning with `needed`, and those that will soon be.
    fn fetch(&mut self, needed: Option<usize>) {
        let (config, lanes, batch_bytes) = (&self.config, self.merge.lanes(), self.progress.batch_bytes);
        let share = (config.fetch_bytes / self.merge.active()).max(1024).max(batch_bytes);
        let needed = needed.filter(|at| lanes[*at].head.is_some());
        let mut required: Vec<_> =
            needed.into_iter().chain(self.merge.in_state(State::Unfetched, self.progress.turn)).collect();
        let bytes_max = required.len().saturating_mul(batch_bytes).min(config.memory_bytes / 2).max(config.fetch_bytes);
        if config.order != Order::Arrival && required.iter().all(|at| lanes[*at].bounds.is_some()) {
            // The response has no room for more.
            required.truncate((2 * bytes_max / batch_bytes.max(1)).max(16));
        }
        let is_low = |lane: &Lane| lane.scan.input_bytes <= if config.reads_ahead { share } else { 0 };
        let has_room = self.merge.bytes < config.memory_bytes / 2;
        let early = lanes.iter().filter(|lane| has_room && lane.can_fetch() && !lane.was_evicted && is_low(lane));
        let early =
            early.filter(|lane| lane.state() != State::Unfetched).map(|lane| (lane.partition, config.reads_ahead));
        let wanted: Vec<_> = required.into_iter().map(|at| (lanes[at].partition, true)).chain(early).collect();
        self.set_limits(bytes_max, share, Duration::ZERO);
        let wanted = wanted.into_iter().map(|(partition, is_required)| (&*self.topic, partition, is_required));
        self.batches.start(wanted, FetchKind::Exclusive);
    }

    /// Looks for new records and partitions at intervals, so that a busy partition cannot starve the others.
    fn fetch_idle(&mut self) {
        if self.config.follows && self.progress.idle_fetched.elapsed() >= IDLE_INTERVAL {
            self.progress.idle_fetched = Instant::now();
            self.refresh();
            self.set_limits(WAIT_BYTES, WAIT_BYTES, Duration::ZERO);
            let idle =
                self.merge.in_state(State::Idle, 0).map(|at| (&*self.topic, self.merge.lanes()[at].partition, true));
            self.batches.start(idle, FetchKind::Beside);
        }
    }

    fn set_limits(&mut self, bytes_max: usize, partition_bytes_max: usize, wait_max: Duration) {
        let narrow = |bytes| i32::try_from(bytes).unwrap_or(i32::MAX);
        let (bytes_max, isolation) = (narrow(bytes_max), self.config.isolation);
        //  A count of records and an end at a time depend on all records.
        let needs_all = self.config.last.is_some() || (self.config.follows && self.config.timestamps().is_some());
        let wanted = Wanted { keys: self.config.keys.clone(), records: self.config.wanted_records() };
        self.batches.set_wanted(if needs_all { Wanted::default() } else { wanted });
        let limits = FetchLimits { bytes_max, wait_max, isolation, ..FetchLimits::default() };
        self.batches.set_limits(limits, narrow(partition_bytes_max));
    }

    fn refresh(&mut self) {
        let is_growing = self.config.follows && self.config.partitions.is_none();
        if is_growing && self.progress.refreshed.elapsed() >= REFRESH_INTERVAL {
            self.progress.refreshed = Instant::now();
            if self.client.shared::<SharedReads>().claim_refresh(&self.topic, REFRESH_INTERVAL) {
                self.batches.start_refresh(&self.topic);
            }
        }
    }
}

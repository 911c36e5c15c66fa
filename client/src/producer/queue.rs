//! The ordered batches of one partition and the rules for their sequences. It does no I/O and reads no clock.
//!
//! ```text
//!   acknowledged | in flight, at most 5, all at one broker | ready: to be sent again, or closed | open
//! ```
//!
//! A batch gets its sequence at the first attempt and keeps it, so the broker recognises a retry. A retry is sent
//! alone. So is the first batch of an epoch, because a broker accepts any first sequence from an unknown producer.
//!
//! Batches get new sequences in a new epoch only when the broker reports a gap left by a failed batch. That error also
//! proves that none of them was written, so no batch is ever duplicated.

use std::collections::{HashMap, VecDeque};

use tidemark_record::batch::increment_sequence;
use tokio::time::Instant;

use super::batch::{Batch, Identity, Sequence};

/// Kafka recognises a retry among the last five batches of a partition.
pub(super) const IN_FLIGHT_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The batch that is collecting records.
    pub(super) open: Option<Batch>,
    ready: VecDeque<Batch>,
    /// The size of the batch that was closed last.
    last_bytes: usize,
    in_flight: usize,
    /// The broker of the batches in flight.
    broker: i32,
    identity: Option<Identity>,
    next_sequence: i32,
    /// The broker has acknowledged a batch of this identity.
    established: bool,
    /// The remaining batches need new sequences once none is in flight.
    renumber: bool,
    /// The last known leader.
    pub(super) leader: Option<i32>,
    /// The broker that was the last to acknowledge a batch here.
    acknowledged_by: Option<i32>,
    /// Since when every batch has failed.
    failing_since: Option<Instant>,
}

/// Whether the next batch can be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    /// The batch can be sent now.
    Now,
    /// The batch can be sent at this time.
    At(Instant),
    /// The batch waits for a response or for another record.
    Later,
}

impl Queue {
    /// Closes the open batch.
    pub(super) fn close_open(&mut self) {
        if let Some(open) = self.open.take() {
            self.last_bytes = open.size_in_bytes;
            self.ready.push_back(open);
        }
    }

    /// Returns the likely size of the next batch while records keep coming, and otherwise 0.
    pub(super) fn expected_bytes(&self) -> usize {
        if self.in_flight > 0 || self.has_ready() { self.last_bytes + self.last_bytes / 4 } else { 0 }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_none() && self.ready.is_empty()
    }

    /// Whether the next closed batch can go to `broker`.
    pub(super) fn readiness(&self, broker: i32, now: Instant, in_flight_max: usize) -> Readiness {
        let Some(front) = self.ready.front() else { return Readiness::Later };
        let unproven = self.identity.is_some() && !self.established;
        let alone = self.renumber || front.attempts > 0 || unproven;
        let elsewhere = self.in_flight > 0 && self.broker != broker;
        if elsewhere || self.in_flight >= in_flight_max || (alone && self.in_flight > 0) {
            return Readiness::Later;
        }
        match front.not_before.filter(|not_before| *not_before > now) {
            Some(not_before) => Readiness::At(not_before),
            None => Readiness::Now,
        }
    }

    /// Whether a batch is closed that was never sent.
    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Bytes of the next closed batch before compression.
    pub(super) fn front_size(&self) -> usize {
        self.ready.front().map_or(0, |front| front.size_in_bytes)
    }

    /// Takes the next closed batch for sending. `producer` is None without idempotence.
    pub(super) fn take(&mut self, broker: i32, producer: Option<Identity>) -> Option<Batch> {
        self.number(producer);
        let mut batch = self.ready.pop_front()?;
        if let (Some(identity), None) = (self.identity, batch.sequence) {
            batch.sequence = Some(Sequence { identity, base: self.next_sequence });
            self.next_sequence = increment_sequence(self.next_sequence, batch.records_count);
        }
        batch.attempts += 1;
        (self.broker, self.in_flight) = (broker, self.in_flight + 1);
        Some(batch)
    }

    /// Gives the partition a producer identity, with the next epoch if the remaining batches must be renumbered.
    fn number(&mut self, producer: Option<Identity>) {
        let Some(producer) = producer else { return };
        if self.renumber {
            self.renumber = false;
            self.identity = self.identity.and_then(|old| {
                let same = old.id == producer.id;
                same.then(|| old.epoch.checked_add(1).map(|epoch| Identity { id: old.id, epoch })).flatten()
            });
            (self.next_sequence, self.established) = (0, false);
            self.ready.iter_mut().for_each(|batch| batch.sequence = None);
        }
        if self.identity.is_none() {
            (self.identity, self.next_sequence, self.established) = (Some(producer), 0, false);
        }
    }

    /// Records a response. Returns the broker if it wrote the batch.
    pub(super) fn on_response(&mut self, written: bool) -> Option<i32> {
        self.in_flight = self.in_flight.saturating_sub(1);
        self.established |= written;
        self.acknowledged_by = written.then_some(self.broker);
        self.failing_since = if written { None } else { self.failing_since.or_else(|| Some(Instant::now())) };
        self.acknowledged_by
    }

    /// Whether the broker is known to lead the partition, because the last batch was written there.
    pub(super) fn is_led_by(&self, broker: i32) -> bool {
        self.acknowledged_by == Some(broker)
    }

    /// Handles a closed connection, which is how a broker rejects a record with acks 0.
    pub(super) fn distrust_leader(&mut self, broker: i32) {
        self.acknowledged_by = self.acknowledged_by.filter(|known| *known != broker);
    }

    /// Puts a batch back in its place.
    pub(super) fn put_back(&mut self, batch: Batch) {
        let at = self.ready.partition_point(|ready| ready.place() < batch.place());
        self.ready.insert(at, batch);
    }

    /// Whether all batches before this one are settled.
    pub(super) fn is_first(&self, batch: &Batch) -> bool {
        self.ready.front().is_none_or(|front| front.place() >= batch.place())
    }

    /// Schedules new sequences after the broker reported a gap.
    pub(super) fn renumber(&mut self) {
        self.renumber = true;
    }

    /// The broker has forgotten or replaced the producer id.
    pub(super) fn forget_identity(&mut self) {
        (self.renumber, self.identity) = (true, None);
    }

    /// Resets the state for a new identity. The queue must be empty.
    pub(super) fn restart(&mut self) {
        (self.identity, self.next_sequence, self.established, self.renumber) = (None, 0, false, false);
    }

    /// Handles a failed batch that was certainly not written. Its sequences are reused unless a later batch has one.
    pub(super) fn given_up(&mut self, batch: &Batch) {
        let free = self.in_flight == 0 && self.ready.iter().all(|ready| ready.sequence.is_none());
        if let (Some(sequence), true, false) = (batch.sequence, free, batch.maybe_written)
            && self.identity == Some(sequence.identity)
        {
            self.next_sequence = sequence.base;
        }
    }

    /// Takes out the first closed batch that began at or before `deadline_begun`, or the open one.
    pub(super) fn take_expired(&mut self, deadline_begun: Instant) -> Option<Batch> {
        if self.ready.front().is_some_and(|front| front.begun <= deadline_begun) {
            return self.ready.pop_front();
        }
        let open_is_old = self.ready.is_empty() && self.open.as_ref().is_some_and(|open| open.begun <= deadline_begun);
        if open_is_old { self.open.take() } else { None }
    }

    /// Returns the start of the delivery timeout of the oldest batch. That is its creation time, or with `acknowledged`
    /// the leader's last acknowledgement, unless the leader keeps rejecting this partition's batches.
    pub(super) fn waits_since(&self, acknowledged: Option<&HashMap<i32, Instant>>) -> Option<Instant> {
        let begun = self.ready.front().or(self.open.as_ref()).map(|batch| batch.begun)?;
        let by_leader = |times: &HashMap<i32, Instant>| times.get(&self.leader?).copied();
        let last_progress = acknowledged.and_then(|times| self.failing_since.or_else(|| by_leader(times)));
        Some(last_progress.map_or(begun, |last_progress| last_progress.max(begun)))
    }
}

//! Converts the states to and from their stored form. A lock is stored as an available record, so a new leader repeats
//! the attempt without counting it.

use tidemark_wire::{
    queue::DELAY_MS_MAX,
    stored_queue::{NUMBER_MAX, StoredQueue, Unfinished, UnwrittenLetters},
    whole_queue::WholeQueue,
};

use super::states::{Cause, Letters, RecordStates, Run, State};

impl RecordStates {
    /// `now_ms` is the monotonic time, and `wall_ms` the same moment on the wall clock.
    pub fn encode(&self, now_ms: u64, wall_ms: i64) -> Vec<u8> {
        let unlocked = |run: &Run| match run.state {
            State::Delayed { .. } => run.clone(),
            _ => Run { offsets: run.offsets.clone(), state: State::Available, ..*run },
        };
        let mut runs: Vec<Run> = self.runs.iter().map(unlocked).collect();
        runs.dedup_by(|next, run| run.join(next));
        let unfinished = runs.into_iter().map(|Run { offsets, failures, is_redriven, state }| {
            let delay_ms = if let State::Delayed { until_ms } = state { until_ms.saturating_sub(now_ms) } else { 0 };
            Unfinished { offsets, failures, is_redriven, delay_ms: delay_ms as i64 }
        });
        let unwritten = |one: &Letters| UnwrittenLetters {
            offsets: one.offsets.clone(),
            attempts: one.attempts,
            cause: one.cause as u8,
        };
        let state = StoredQueue {
            queue_id: self.queue_id,
            next_offset: self.next_offset,
            batch_epoch: self.batch_epoch,
            letter_number: self.letter_number,
            redrive_number: self.redrive_number,
            written_ms: wall_ms.max(0),
            counts: self.counts.clone(),
            lost_originals: [self.lost.below_number, self.lost.from_offset],
            unfinished: unfinished.collect(),
            letters: self.letters.iter().map(unwritten).collect(),
        };
        WholeQueue { state, dead: self.dead.ranges.clone(), forgotten_dead: self.dead.forgotten }.encode()
    }

    /// Returns `None` if the bytes are damaged. A wrong wall clock can shorten a delay, and never makes it longer than
    /// it was at the write.
    pub fn decode(bytes: &[u8], now_ms: u64, wall_ms: i64) -> Option<Self> {
        let WholeQueue { state: stored, dead, forgotten_dead } = WholeQueue::decode(bytes)?;
        let StoredQueue { queue_id, next_offset, batch_epoch, letter_number, redrive_number, counts, .. } = stored;
        let mut states =
            Self { queue_id, next_offset, batch_epoch, letter_number, redrive_number, counts, ..Self::default() };
        [states.lost.below_number, states.lost.from_offset] = stored.lost_originals;
        let passed_ms = (wall_ms.max(0) - stored.written_ms).max(0);
        states.dead.ranges = dead;
        states.dead.forgotten = forgotten_dead;
        // A promotion or a restore may have made dead records unfinished.
        states.revive(next_offset..i64::MAX);
        for Unfinished { offsets, failures, is_redriven, delay_ms } in stored.unfinished {
            states.revive(offsets.clone());
            let state = match delay_ms.min(DELAY_MS_MAX.into()) - passed_ms {
                ..=0 => State::Available,
                left_ms => State::Delayed { until_ms: now_ms + left_ms as u64 },
            };
            states.runs.push(Run { offsets, failures, is_redriven, state });
        }
        for UnwrittenLetters { offsets, attempts, cause } in stored.letters {
            let cause = *[Cause::Rejected, Cause::Exhausted, Cause::Expired].get(usize::from(cause))?;
            states.letters.push(Letters { offsets, attempts, cause });
        }
        states.tidy();
        Some(states)
    }

    /// Creates the states of a new queue from a random number.
    pub fn new(random: u64) -> Self {
        Self { queue_id: (random % NUMBER_MAX as u64) as i64, ..Self::default() }
    }

    /// Begins delivery anew at an offset. The counts and the unwritten letters stay.
    pub fn reset(&mut self, offset: i64) {
        (self.next_offset, self.batch_epoch, self.runs) = (offset, None, Vec::new());
        self.revive(offset..i64::MAX);
        self.sequence += 1;
        self.tidy();
    }

    /// Forgets the offsets that the log has lost from its end, because other records will get them.
    pub fn truncate(&mut self, end_offset: i64) {
        (self.next_offset, self.batch_epoch) = (end_offset, None);
        self.sequence += 1;
        // While letters of an earlier loss remain, both count as one.
        let earlier = if self.lost.below_number > self.redrive_number { self.lost.from_offset } else { i64::MAX };
        (self.lost.below_number, self.lost.from_offset) =
            (self.letter_number + self.unwritten_letters(), end_offset.min(earlier));
        self.forget_dead(end_offset..i64::MAX);
        self.keep_only(&(0..end_offset));
    }
}

//! The ranges of unfinished records, and the transitions that time and retention cause.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use tidemark_wire::queue::{QueueCounts, QueueStatus};

use super::{ASIDE_MAX, LostOriginals, Returns, dead::Dead, holds::Holds, settle::Receipt};
use crate::{group::ShareSettings, partition::QueueNeed};

const FULL: &str = "100,000 records wait for their time, for their key or for a matching selector, which is the limit of a \
                    partition; the next such record holds up those behind it, so give these records a topic of their own";
const ALL_LOCKED: &str = "its receivers have as many unacknowledged records as tidemark.share.prefetch.max allows, and get \
                          more when they acknowledge some";

/// The owner of a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Holder {
    Member(Arc<str>),
    /// The token of a ReceiveRecords request.
    Token(i64),
}

/// The inputs of every transition.
#[derive(Debug, Clone, Copy)]
pub struct Moment<'a> {
    /// Monotonic milliseconds.
    pub now_ms: u64,
    /// Milliseconds since 1970.
    pub wall_ms: i64,
    /// The sequence number of the last state that the coordinator has committed.
    pub stored_sequence: i64,
    pub settings: &'a ShareSettings,
    pub writes_letters: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Delayed {
        until_ms: u64,
    },
    Locked {
        holder: Holder,
        until_ms: u64,
    },
    /// The record names a later time.
    Scheduled,
    /// It is another record's turn among those of the key.
    Behind,
}

impl State {
    pub fn is_held(&self) -> bool {
        matches!(self, Self::Scheduled | Self::Behind)
    }
}

/// Consecutive unfinished records that are alike.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub offsets: Range<i64>,
    /// The attempts that have failed. One that is in progress does not count yet.
    pub failures: i16,
    /// An operator has asked for these records, so they do not expire.
    pub is_redriven: bool,
    pub state: State,
}

/// Why a record is dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Rejected = 0,
    Exhausted = 1,
    Expired = 2,
}

/// Consecutive dead records whose letters are not written yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Letters {
    pub offsets: Range<i64>,
    pub attempts: i16,
    pub cause: Cause,
}

/// What [`RecordStates::tidy`] derives from the runs.
#[derive(Debug, Clone, Default)]
pub(super) struct Summary {
    /// The records that count against the limit of locks.
    pub in_flight: i64,
    /// Those of them that are locked.
    pub locked: i64,
    /// The other records, without the redriven ones.
    pub aside: i64,
    pub has_available: bool,
    pub due_ms: Option<u64>,
}

/// The states of all records of one partition in one group.
#[derive(Debug, Clone, Default)]
pub struct RecordStates {
    pub queue_id: i64,
    /// No record from this offset on has been delivered.
    pub next_offset: i64,
    /// The leader epoch of the batch before `next_offset`, by which a leader notices that the log has lost its end.
    pub batch_epoch: Option<i32>,
    /// The unfinished records below `next_offset`, in ascending order.
    pub(super) runs: Vec<Run>,
    /// The dead letters to write, in the order of their numbers.
    pub letters: Vec<Letters>,
    /// The number of the first of `letters`.
    pub letter_number: i64,
    /// The letters below this number have been redriven.
    pub(super) redrive_number: i64,
    pub lost: LostOriginals,
    pub dead: Dead,
    pub counts: QueueCounts,
    /// Rises with each change that must be stored.
    pub sequence: i64,
    pub(super) receipts: VecDeque<Receipt>,
    /// The tokens whose workers have stopped waiting.
    pub(super) withdrawn: VecDeque<Holder>,
    pub(super) summary: Summary,
    pub(super) holds: Holds,
    pub returns: Returns,
}

pub(super) fn len(offsets: &Range<i64>) -> i64 {
    offsets.end - offsets.start
}

impl Run {
    pub fn available(offsets: Range<i64>) -> Self {
        Self { offsets, failures: 0, is_redriven: false, state: State::Available }
    }

    /// Records wait outside the limit of locks until their first attempt, and while they are held.
    pub fn is_in_flight(&self) -> bool {
        !(self.state.is_held() || (self.failures == 0 && self.state == State::Available))
    }

    pub fn within(&self, offsets: &Range<i64>) -> Self {
        Self { offsets: self.offsets.start.max(offsets.start)..self.offsets.end.min(offsets.end), ..self.clone() }
    }

    pub fn is_held_by(&self, by: &Holder) -> bool {
        matches!(&self.state, State::Locked { holder, .. } if holder == by)
    }

    /// Takes in the next run if it follows directly and is alike.
    pub fn join(&mut self, next: &Self) -> bool {
        let joins = (self.offsets.end, self.failures, self.is_redriven, &self.state)
            == (next.offsets.start, next.failures, next.is_redriven, &next.state);
        if joins {
            self.offsets.end = next.offsets.end;
        }
        joins
    }
}

impl RecordStates {
    /// Returns the first unfinished offset.
    pub fn start_offset(&self) -> i64 {
        self.runs.first().map_or(self.next_offset, |run| run.offsets.start)
    }

    pub fn need(&self) -> QueueNeed {
        let unfinished = self.start_offset();
        let letters = self.letters.iter().map(|letters| letters.offsets.start);
        QueueNeed { unfinished, kept: letters.chain(self.dead.first_failed()).fold(unfinished, i64::min) }
    }

    /// Returns when [`Self::tick`] has something to do.
    pub fn due_ms(&self) -> u64 {
        self.summary.due_ms.unwrap_or(u64::MAX).min(self.holds.due_ms()).min(self.dead.due_ms())
    }

    fn place_of(&self, offset: i64) -> usize {
        self.runs.partition_point(|run| run.offsets.end <= offset)
    }

    pub(super) fn runs_from(&self, offset: i64) -> &[Run] {
        &self.runs[self.place_of(offset)..]
    }

    pub(super) fn run_at(&self, offset: i64) -> Option<&Run> {
        self.runs_from(offset).first().filter(|run| run.offsets.start <= offset)
    }

    /// Gives offsets a new run, or finishes them. They must lie within one run, or in none.
    pub(super) fn replace(&mut self, offsets: &Range<i64>, new: Option<Run>) {
        let place = self.place_of(offsets.start);
        let old = self.run_at(offsets.start);
        let [before, after] = [i64::MIN..offsets.start, offsets.end..i64::MAX]
            .map(|side| old.map(|run| run.within(&side)).filter(|run| !run.offsets.is_empty()));
        let replaced = place..place + usize::from(old.is_some());
        let parts: Vec<Run> = [before, new, after].into_iter().flatten().collect();
        self.runs.splice(replaced, parts);
    }

    /// Replaces each run by what `change` returns.
    pub(super) fn change_all(&mut self, change: &mut dyn FnMut(&mut Self, Run) -> Option<Run>) {
        for run in std::mem::take(&mut self.runs) {
            let changed = change(self, run);
            self.runs.extend(changed);
        }
        self.tidy();
    }

    /// Joins neighbouring runs and renews the summary. Every transition ends with this.
    pub(super) fn tidy(&mut self) {
        self.runs.dedup_by(|next, run| run.join(next));
        if self.runs.is_empty() {
            self.runs.shrink_to(16);
        }
        let mut summary = Summary { in_flight: self.unwritten_letters(), ..Summary::default() };
        for run in &self.runs {
            if run.is_in_flight() {
                summary.in_flight += len(&run.offsets);
            } else if !run.is_redriven {
                summary.aside += len(&run.offsets);
            }
            if let State::Locked { .. } = run.state {
                summary.locked += len(&run.offsets);
            }
            match run.state {
                State::Available => summary.has_available = true,
                State::Scheduled | State::Behind => {}
                State::Delayed { until_ms } | State::Locked { until_ms, .. } => {
                    summary.due_ms = Some(summary.due_ms.map_or(until_ms, |due_ms| due_ms.min(until_ms)));
                }
            }
        }
        self.summary = summary;
    }

    /// Counts a failed attempt, and returns the run unless that was its last.
    pub(super) fn fail(&mut self, run: Run, delay_ms: Option<u64>, at: Moment<'_>) -> Option<Run> {
        self.sequence += 1;
        let failures = run.failures + 1;
        if i32::from(failures) >= at.settings.numbers.attempts_max || failures == i16::MAX {
            self.count_dead(Letters { offsets: run.offsets, attempts: failures, cause: Cause::Exhausted }, at);
            return None;
        }
        let state = match delay_ms.unwrap_or_else(|| at.settings.delay_ms(failures)) {
            0 => return Some(self.returned(Run { failures, ..run })),
            // The clock is read in whole milliseconds, and a delay must not fall short.
            delay_ms => State::Delayed { until_ms: at.now_ms + delay_ms + 1 },
        };
        Some(Run { failures, state, ..run })
    }

    /// Makes a run available again.
    pub(super) fn returned(&mut self, run: Run) -> Run {
        self.returns.note(run.offsets.start);
        Run { state: State::Available, ..run }
    }

    pub(super) fn count_dead(&mut self, letters: Letters, at: Moment<'_>) {
        self.sequence += 1;
        self.drop_holds(letters.offsets.clone());
        *match letters.cause {
            Cause::Rejected => &mut self.counts.rejected,
            Cause::Exhausted => &mut self.counts.exhausted,
            Cause::Expired => &mut self.counts.expired,
        } += len(&letters.offsets);
        match self.letters.last_mut() {
            _ if !at.writes_letters && at.settings.lists_dead => self.dead.add(letters),
            _ if !at.writes_letters => {}
            Some(last)
                if (last.offsets.end, last.attempts, last.cause)
                    == (letters.offsets.start, letters.attempts, letters.cause) =>
            {
                last.offsets.end = letters.offsets.end
            }
            _ => self.letters.push(letters),
        }
    }

    /// Ends the locks, the delays and the holds whose time has come.
    pub fn tick(&mut self, at: Moment<'_>) {
        self.tick_holds(at);
        if at.now_ms >= self.due_ms() {
            self.dead.free(|taken| taken.until_ms <= at.now_ms);
            self.change_all(&mut |states, run| match run.state {
                State::Locked { until_ms, .. } if until_ms <= at.now_ms => states.fail(run, None, at),
                State::Delayed { until_ms } if until_ms <= at.now_ms => Some(states.returned(run)),
                _ => Some(run),
            });
        }
    }

    /// Counts the unfinished records below the log start as removed. A worker that has one may still finish it.
    pub fn follow_log_start(&mut self, log_start_offset: i64) {
        self.forget_dead(0..log_start_offset);
        if self.start_offset() >= log_start_offset {
            return;
        }
        if self.next_offset < log_start_offset {
            self.runs.push(Run::available(self.next_offset..log_start_offset));
            self.next_offset = log_start_offset;
        }
        self.keep_only(&(log_start_offset..i64::MAX));
    }

    pub(super) fn keep_only(&mut self, offsets: &Range<i64>) {
        self.change_all(&mut |states, run| {
            let kept = run.within(offsets);
            if kept.offsets == run.offsets || matches!(run.state, State::Locked { .. }) {
                return Some(run);
            }
            states.counts.removed += len(&run.offsets) - len(&kept.offsets).max(0);
            states.sequence += 1;
            states.drop_holds(run.offsets.start..kept.offsets.start.min(run.offsets.end));
            (!kept.offsets.is_empty()).then_some(kept)
        });
    }

    pub fn unwritten_letters(&self) -> i64 {
        self.letters.iter().map(|letters| len(&letters.offsets)).sum()
    }

    /// Says that receivers wait because of their unacknowledged records.
    pub fn describe_locks(&self, at: Moment<'_>) -> Option<String> {
        let is_full =
            at.settings.prefetch_max > 0 && self.summary.locked > at.settings.prefetch_max && self.room(at) <= 0;
        is_full.then(|| ALL_LOCKED.to_owned())
    }

    /// Counts the records in each state. `end_offset` follows the last record that the group may read.
    pub fn status(&self, end_offset: i64) -> QueueStatus {
        let mut status = QueueStatus {
            queue_id: self.queue_id,
            start_offset: self.start_offset(),
            end_offset,
            waiting: (end_offset - self.next_offset).max(0),
            unwritten_letters: self.unwritten_letters(),
            counts: self.counts.clone(),
            problem: (self.summary.aside >= ASIDE_MAX && self.next_offset < end_offset).then(|| FULL.to_owned()),
            ..QueueStatus::default()
        };
        for run in &self.runs {
            *match run.state {
                State::Available | State::Behind => &mut status.waiting,
                State::Delayed { .. } | State::Scheduled => &mut status.delayed,
                State::Locked { .. } => &mut status.in_progress,
            } += len(&run.offsets);
        }
        status
    }
}

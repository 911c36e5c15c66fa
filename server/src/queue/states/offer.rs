//! Decides which records a fetch acquires.

use std::ops::Range;

use tidemark_wire::share::AcquiredRange;

use super::states::{Cause, Holder, Letters, Moment, RecordStates, Run, State, len};

/// How far a fetch may pass its own limit and that of the locks to complete a batch. This bounds the stored state.
const ROUNDING_MAX: i64 = 10_000;

/// What a fetch still wants, from all its partitions.
#[derive(Debug, Clone)]
pub(crate) struct Demand {
    pub holder: Holder,
    pub lock_ms: i32,
    pub records: i64,
    pub bytes: usize,
    /// Whether `records` holds even within a batch.
    pub is_exact: bool,
    /// An acquired range ends with the batch in which it reaches this length.
    pub range_len: i64,
    pub has_acquired: bool,
}

/// What the log has at some offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    Records,
    /// Records that have passed the group's maximum age.
    Old,
    /// A gap, a marker, or aborted records.
    Nothing,
}

/// Consecutive offsets within one batch, or before it.
#[derive(Debug, Clone)]
pub struct Span {
    pub offsets: Range<i64>,
    pub content: Content,
    pub batch_epoch: i32,
}

impl Demand {
    /// Asks for exactly this many records. With 0, a fetch only finishes what is not to be delivered.
    pub fn exact(holder: Holder, lock_ms: i32, records: i64, bytes: usize) -> Self {
        Self { holder, lock_ms, records, bytes, is_exact: true, range_len: i64::MAX, has_acquired: false }
    }

    /// Takes the first records of a run, and returns their number.
    fn take(&mut self, run: &Run, room: i64, attempts_max: i32) -> i64 {
        let (wanted, failures) = (self.records.min(room), i32::from(run.failures));
        // From half the limit on, deliveries shrink and come alone, so that a record which crashes its worker does not
        // use up the attempts of its neighbours.
        let halvings = failures + 1 - (attempts_max - attempts_max / 2).max(1);
        if wanted <= 0 || (halvings > 0 && self.has_acquired) {
            return 0;
        }
        let count = match () {
            () if halvings > 0 && failures + 1 >= attempts_max => 1,
            () if halvings > 0 => (len(&run.offsets) >> halvings.min(62)).clamp(1, wanted),
            () if self.is_exact => len(&run.offsets).min(wanted),
            () => len(&run.offsets).min(wanted + ROUNDING_MAX),
        };
        (self.records, self.has_acquired) = (if halvings > 0 { 0 } else { self.records - count }, true);
        count
    }
}

impl RecordStates {
    fn room(&self, at: Moment<'_>) -> i64 {
        i64::from(at.settings.numbers.locks_max) - self.summary.in_flight
    }

    /// Returns the first offsets in a range that can be acquired now.
    pub fn first_available(&self, offsets: &Range<i64>, at: Moment<'_>) -> Option<Range<i64>> {
        self.available_run(offsets, at).map(|run| run.offsets)
    }

    fn available_run(&self, offsets: &Range<i64>, at: Moment<'_>) -> Option<Run> {
        let has_room = self.room(at) > 0;
        let runs = if self.summary.has_available { self.runs_from(offsets.start) } else { &[] };
        let mut runs = runs.iter().take_while(|run| run.offsets.start < offsets.end);
        let run = match runs.find(|run| run.state == State::Available && (has_room || run.is_in_flight())) {
            Some(run) => run.within(offsets),
            None if has_room && offsets.start <= self.next_offset => Run::available(self.next_offset..offsets.end),
            None => return None,
        };
        (!run.offsets.is_empty()).then_some(run)
    }

    /// Acquires the available records in consecutive spans, and finishes the offsets that are not to be delivered.
    /// Returns false if the demand has ended that early.
    pub fn offer(
        &mut self,
        spans: &[Span],
        demand: &mut Demand,
        acquired: &mut Vec<AcquiredRange>,
        at: Moment<'_>,
    ) -> bool {
        let is_complete = spans.iter().all(|span| self.offer_span(span, demand, acquired, at));
        self.tidy();
        is_complete
    }

    fn offer_span(
        &mut self,
        span: &Span,
        demand: &mut Demand,
        acquired: &mut Vec<AcquiredRange>,
        at: Moment<'_>,
    ) -> bool {
        let mut rest = span.offsets.clone();
        while let Some(mut run) = self.available_run(&rest, at) {
            let is_new = run.offsets.start >= self.next_offset;
            let needs_room = is_new || !run.is_in_flight();
            let room = if needs_room { self.room(at) } else { i64::MAX };
            let content = if span.content == Content::Old && run.is_redriven { Content::Records } else { span.content };
            let stays = content == Content::Records || (content == Content::Old && at.writes_letters);
            let count = match content {
                Content::Records => demand.take(&run, room, at.settings.numbers.attempts_max),
                _ if stays => len(&run.offsets).min(room),
                _ => len(&run.offsets),
            };
            if count == 0 {
                return false;
            }
            run.offsets.end = run.offsets.start + count;
            self.summary.in_flight += if needs_room && stays { count } else { 0 };
            match content {
                Content::Records => note(acquired, &run, demand.range_len),
                Content::Old => self.count_dead(
                    Letters { offsets: run.offsets.clone(), attempts: run.failures, cause: Cause::Expired },
                    at,
                ),
                // A record that was delivered once has been compacted away since.
                Content::Nothing if !is_new => self.counts.removed += count,
                Content::Nothing => self.counts.skipped += count,
            }
            self.sequence += i64::from(content == Content::Nothing);
            rest.start = run.offsets.end;
            run.state =
                State::Locked { holder: demand.holder.clone(), until_ms: at.now_ms + demand.lock_ms as u64 + 1 };
            if !is_new {
                self.replace(&run.offsets.clone(), Some(run).filter(|_| content == Content::Records));
                continue;
            }
            (self.next_offset, self.batch_epoch) = (rest.start, Some(span.batch_epoch).filter(|epoch| *epoch >= 0));
            if content == Content::Records && !self.runs.last_mut().is_some_and(|last| last.join(&run)) {
                self.runs.push(run);
            }
        }
        true
    }
}

fn note(acquired: &mut Vec<AcquiredRange>, run: &Run, range_len: i64) {
    let (first_offset, last_offset, delivery_count) = (run.offsets.start, run.offsets.end - 1, run.failures + 1);
    match acquired.last_mut().filter(|last| first_offset - last.first_offset < range_len) {
        Some(last) if (last.last_offset + 1, last.delivery_count) == (first_offset, delivery_count) => {
            last.last_offset = last_offset
        }
        _ => acquired.push(AcquiredRange { first_offset, last_offset, delivery_count }),
    }
}

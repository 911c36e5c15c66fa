//! Decides which records a fetch acquires.

use std::ops::Range;

use tidemark_wire::{queue_links::Attempt, share::AcquiredRange};

use super::states::{Cause, Holder, Letters, Moment, RecordStates, Run, State, len};

/// How far a fetch may pass its own limit and that of the locks to complete a batch. This bounds the stored state.
const ROUNDING_MAX: i64 = 10_000;
/// How many records a partition sets aside. This bounds their memory, and keeps the stored state within one batch.
pub const ASIDE_MAX: i64 = 100_000;

/// What a fetch still wants, from all its partitions.
#[derive(Debug, Clone)]
pub struct Demand {
    pub holder: Holder,
    pub lock_ms: i32,
    pub records: i64,
    pub bytes: usize,
    /// Whether `records` holds even within a batch.
    pub is_exact: bool,
    /// An acquired range ends with the batch in which it reaches this length.
    pub range_len: i64,
    pub has_acquired: bool,
    /// Whether the request is AcquireRecords.
    pub needs_committed: bool,
    /// The ascending offsets that a selector has chosen. Without any, all are wanted.
    pub only: Vec<i64>,
}

/// What the log has at some offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    Records,
    /// Records that have passed the group's maximum age.
    Old,
    /// A marker, or aborted records.
    Hidden,
    /// A gap.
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
        Self {
            holder,
            lock_ms,
            records,
            bytes,
            is_exact: true,
            range_len: i64::MAX,
            has_acquired: false,
            needs_committed: false,
            only: Vec::new(),
        }
    }

    /// Returns the first offset from this one on that the fetch would take.
    pub fn first_wanted(&self, from: i64) -> Option<i64> {
        if self.only.is_empty() {
            Some(from)
        } else {
            self.only.get(self.only.partition_point(|offset| *offset < from)).copied()
        }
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
    pub(super) fn room(&self, at: Moment<'_>) -> i64 {
        i64::from(at.settings.numbers.locks_max) - self.summary.in_flight
            + self.summary.locked.min(at.settings.prefetch_max)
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
            None if self.summary.aside >= ASIDE_MAX
                && self.holds.first_in(self.next_offset..self.next_offset + 1).is_some() =>
            {
                return None;
            }
            None if has_room && offsets.start <= self.next_offset => Run::available(self.next_offset..offsets.end),
            None => return None,
        };
        (!run.offsets.is_empty()).then_some(run)
    }

    /// Lists the available records in a range, whether or not a lock is free.
    pub fn waiting(&self, offsets: Range<i64>, with_behind: bool) -> impl Iterator<Item = AcquiredRange> {
        let runs = self.runs_from(offsets.start).iter().take_while(move |run| run.offsets.start < offsets.end);
        runs.filter(move |run| run.state == State::Available || (with_behind && run.state == State::Behind))
            .cloned()
            .chain([Run::available(self.next_offset..i64::MAX)])
            .map(move |run| run.within(&offsets))
            .filter(|run| !run.offsets.is_empty())
            .map(|run| AcquiredRange {
                first_offset: run.offsets.start,
                last_offset: run.offsets.end - 1,
                delivery_count: marked_count(&run),
            })
    }

    /// Shortens a run to its first records that are alike for a fetch. Returns their state if it must pass over them.
    fn passed_over(&self, run: &mut Run, demand: &Demand) -> Option<State> {
        let Range { start, end } = &mut run.offsets;
        if let Some(wanted) = demand.first_wanted(*start).filter(|_| !demand.only.is_empty()) {
            *end = wanted.clamp(*start + 1, *end);
            if wanted > *start {
                return Some(State::Available);
            }
        }
        let (held, state) = self.holds.first_in(*start..*end)?;
        *end = held.max(*start + 1);
        (held == *start).then_some(state)
    }

    /// Gives offsets in a span a run, or finishes them.
    fn put(&mut self, span: &Span, offsets: &Range<i64>, run: Option<Run>) {
        if offsets.start < self.next_offset {
            return self.replace(offsets, run);
        }
        (self.next_offset, self.batch_epoch) = (offsets.end, Some(span.batch_epoch).filter(|epoch| *epoch >= 0));
        if let Some(run) = run
            && !self.runs.last_mut().is_some_and(|last| last.join(&run))
        {
            self.runs.push(run);
        }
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
        if self.has_withdrawn(&demand.holder) {
            return false;
        }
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
            if content == Content::Records && demand.first_wanted(run.offsets.start).is_none() {
                return false;
            }
            if content == Content::Records
                && let Some(state) = self.passed_over(&mut run, demand)
            {
                if is_new {
                    let count @ 1.. = len(&run.offsets).min(ASIDE_MAX - self.summary.aside) else { return false };
                    (run.offsets.end, self.summary.aside) = (run.offsets.start + count, self.summary.aside + count);
                }
                rest.start = run.offsets.end;
                self.put(span, &run.offsets.clone(), Some(Run { state, ..run }));
                continue;
            }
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
                Content::Records => note(acquired, &run, demand),
                Content::Old => self.count_dead(
                    Letters { offsets: run.offsets.clone(), attempts: run.failures, cause: Cause::Expired },
                    at,
                ),
                // A record that waited for another attempt has been compacted away.
                Content::Nothing if run.failures > 0 || run.is_redriven => self.counts.removed += count,
                Content::Nothing | Content::Hidden => self.counts.skipped += count,
            }
            if matches!(content, Content::Nothing | Content::Hidden) {
                self.sequence += 1;
                self.drop_holds(run.offsets.clone());
            }
            rest.start = run.offsets.end;
            run.state =
                State::Locked { holder: demand.holder.clone(), until_ms: at.now_ms + demand.lock_ms as u64 + 1 };
            self.put(span, &run.offsets.clone(), (content == Content::Records).then_some(run));
        }
        true
    }
}

fn marked_count(run: &Run) -> i16 {
    Attempt { number: run.failures + 1, is_redriven: run.is_redriven }.encode()
}

fn note(acquired: &mut Vec<AcquiredRange>, run: &Run, demand: &Demand) {
    let (first_offset, last_offset, delivery_count) = (
        run.offsets.start,
        run.offsets.end - 1,
        if demand.needs_committed { marked_count(run) } else { run.failures + 1 },
    );
    match acquired.last_mut().filter(|last| first_offset - last.first_offset < demand.range_len) {
        Some(last) if (last.last_offset + 1, last.delivery_count) == (first_offset, delivery_count) => {
            last.last_offset = last_offset
        }
        _ => acquired.push(AcquiredRange { first_offset, last_offset, delivery_count }),
    }
}

//! Lists, redrives and deletes records for an operator. A deleted record counts as skipped, and stays in the log.

use std::ops::Range;

use tidemark_wire::{
    dead_ranges,
    queue::ENTRIES_MAX,
    queue_admin::{DELAYED, IN_PROGRESS, ManageQueueResponse, QueueRange, WAITING},
};

use super::{
    ASIDE_MAX,
    redrive::RUNS_MAX,
    states::{RecordStates, Run, State, len},
};

impl RecordStates {
    /// Lists the unfinished records in a range.
    pub fn show_waiting(&self, offsets: Range<i64>) -> Vec<QueueRange> {
        let all = self.runs_from(offsets.start).iter().cloned().chain([Run::available(self.next_offset..i64::MAX)]);
        let shown = |run: Run| {
            let state = match run.state {
                State::Available | State::Behind => WAITING,
                State::Delayed { .. } | State::Scheduled => DELAYED,
                State::Locked { .. } => IN_PROGRESS,
            };
            QueueRange { start: run.offsets.start, end: run.offsets.end, state, attempts: run.failures }
        };
        all.map(|run| run.within(&offsets)).filter(|run| !run.offsets.is_empty()).take(ENTRIES_MAX).map(shown).collect()
    }

    /// Lists the dead records from an offset on.
    pub fn show_dead(&self, from: i64) -> ManageQueueResponse {
        let ranges = dead_ranges::within(&self.dead.ranges, from..i64::MAX).take(ENTRIES_MAX).map(|one| QueueRange {
            start: one.offsets.start,
            end: one.offsets.end,
            state: one.cause as i8,
            attempts: one.attempts,
        });
        ManageQueueResponse {
            ranges: ranges.collect(),
            forgotten: self.dead.forgotten,
            redrive_number: self.redrive_number,
            ..Default::default()
        }
    }

    /// Gives dead records a new set of attempts.
    pub fn redrive_dead(&mut self, offsets: Range<i64>, result: &mut ManageQueueResponse) {
        result.in_progress += self.dead.locked(offsets.clone()).count() as i64;
        for one in self.dead.remove_unlocked(offsets) {
            if self.runs.len() >= RUNS_MAX {
                result.postponed += len(&one.offsets);
                dead_ranges::insert(&mut self.dead.ranges, one);
                continue;
            }
            self.reopen(&one.offsets);
            self.counts.redriven += len(&one.offsets);
            self.sequence += 1;
            result.changed += len(&one.offsets);
        }
        self.tidy();
    }

    pub fn delete_dead(&mut self, offsets: Range<i64>, result: &mut ManageQueueResponse) {
        result.in_progress += self.dead.locked(offsets.clone()).count() as i64;
        let count = dead_ranges::count(&self.dead.remove_unlocked(offsets));
        self.counts.redriven += count;
        self.counts.skipped += count;
        self.sequence += 1;
        result.changed += count;
    }

    /// Gives up the dead records that are not on the list: those with a written letter, and those that were only counted.
    pub fn delete_unlisted(&mut self, result: &mut ManageQueueResponse) {
        let count = (self.counts.dead() - dead_ranges::count(&self.dead.ranges) - self.unwritten_letters()).max(0);
        self.redrive_number = self.redrive_number.max(self.letter_number);
        self.counts.redriven += count;
        self.counts.skipped += count;
        self.sequence += 1;
        result.changed += count;
    }

    /// Finishes the records in a range that no worker has. The range must end within the log.
    pub fn delete_waiting(&mut self, offsets: Range<i64>, result: &mut ManageQueueResponse) {
        if offsets.is_empty() {
            return;
        } else if offsets.start > self.next_offset + (ASIDE_MAX - self.summary.aside).max(0) {
            // The records in between would have to be set aside.
            result.postponed += len(&offsets);
            return;
        } else if offsets.end > self.next_offset {
            self.runs.push(Run::available(self.next_offset..offsets.end));
            self.next_offset = offsets.end;
            self.batch_epoch = None;
        }
        let touched = self.runs_from(offsets.start).iter().take_while(|run| run.offsets.start < offsets.end);
        for run in Vec::from_iter(touched.map(|run| run.within(&offsets))).into_iter().rev() {
            if let State::Locked { .. } = run.state {
                result.in_progress += len(&run.offsets);
                continue;
            }
            self.replace(&run.offsets, None);
            self.counts.skipped += len(&run.offsets);
            self.sequence += 1;
            result.changed += len(&run.offsets);
            self.drop_holds(run.offsets);
        }
        self.tidy();
    }
}

//! With `--late correct`, notes the rows that late records have changed, and says when they should be computed again.

use super::{BACKLOG_PAUSE, Clocks, Outdated, Reading, Windows};

/// A late reading of a counter also changes the row of the next one, which is looked for within this time.
const NEXT_READING_MS: i64 = 86_400_000;

impl Windows {
    /// Whether the source still has all records of a window, as far as is known.
    pub(super) fn may_correct(&self, start: i64) -> bool {
        self.corrects && self.stored.marks.deleted_ms < Some(start)
    }

    pub(super) fn add_late(&mut self, reading: &Reading<'_, '_>, now: Clocks) {
        self.stored.outdated.add(&reading.key, self.calendar.end_of(reading.key.start_ms));
        if self.has_counters {
            self.stored.groups.add_late(reading);
            self.counters_bytes = self.stored.groups.limit_counters(self.bytes_max / 4);
        }
        self.note_outdated(now);
    }

    fn note_outdated(&mut self, now: Clocks) {
        self.outdated_between = Some((self.outdated_between.map_or(now.instant, |(first, _)| first), now.instant));
    }

    /// Frees the memory of a window, whose rows then come from the source. Returns false if that is not possible.
    pub(super) fn postpone(&mut self, start: i64, now: Clocks) -> bool {
        let is_possible = self.may_correct(start) && !self.is_future(start, now);
        if is_possible {
            let finished = self.finished.len();
            self.close(start);
            self.finished.truncate(finished);
            self.stored.outdated.add_window(start..self.calendar.end_of(start));
            self.note_outdated(now);
        }
        is_possible
    }

    /// Whether outdated rows have waited long enough for further late records.
    pub fn has_due_corrections(&self, now: Clocks) -> bool {
        let has_waited =
            |(first, last)| now.instant >= last + self.grace || now.instant >= first + self.grace * BACKLOG_PAUSE;
        self.outdated_between.is_some_and(has_waited)
            && self.stored.outdated.first_ms().is_some_and(|ms| ms <= self.last_ended(now))
    }

    /// Returns each partition that has had a record for a window, with the offset from which it may have them.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        self.stored.marks.partitions()
    }

    pub fn forget_topics(&mut self, is_gone: impl Fn(&str) -> bool) {
        self.stored.marks.forget(is_gone);
    }

    /// Returns the outdated rows of ended windows, and the time up to which they reach. `starts` has the log start offsets.
    /// Rows that cannot be computed any more count as late records.
    pub fn corrections<'a>(
        &mut self,
        starts: impl Iterator<Item = (&'a str, i32, i64)>,
        now: Clocks,
    ) -> (Outdated, i64) {
        starts.for_each(|start| self.stored.marks.note_start(start));
        if let Some(ms) = self.stored.marks.deleted_ms {
            let lost = self.stored.outdated.take_before(self.calendar.end_of(ms));
            if let Some(first_ms) = lost.first_ms().filter(|_| self.stored.late.records == 0) {
                self.stored.late.first = format!("the window of {}", crate::time::format(first_ms));
            }
            self.stored.late.records += lost.records();
        }
        let end_ms = self.last_ended(now) + 1;
        let mut due = self.stored.outdated.clone().take_before(end_ms);
        if self.has_counters {
            due.extend(|ms| self.calendar.end_of(ms + NEXT_READING_MS).min(self.closed_end()).min(end_ms));
        }
        (due, end_ms)
    }

    /// Notes that the outdated rows before a time have been returned.
    pub fn finish_corrections(&mut self, end_ms: i64, now: Clocks) {
        self.stored.outdated.take_before(end_ms);
        self.outdated_between = (!self.stored.outdated.is_empty()).then_some((now.instant, now.instant));
    }
}

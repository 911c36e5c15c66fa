//! With `--late correct`, notes the rows that late records have changed, and says when they should be computed again.

use super::{BACKLOG_PAUSE, Clocks, Outdated, Reading, Stored, Windows};
use crate::summary::{Refusals, outdated::Limits};

impl Windows {
    /// Whether a topic, or each of them, still has all records of a window, as far as is known.
    pub(super) fn may_correct(&self, start: i64, topic: Option<&str>) -> bool {
        self.corrects && self.stored.marks.deleted_ms(topic) < Some(start)
    }

    pub(super) fn add_late(&mut self, reading: &Reading<'_, '_>, now: Clocks) {
        let last_ms = self.advance_counters(reading).filter(|ms| *ms > reading.time_ms);
        let outdated = &mut self.stored.outdated;
        outdated.add(&reading.key, self.calendar.end_of(reading.key.start_ms));
        outdated.next_readings_until_ms =
            outdated.next_readings_until_ms.max(last_ms.map(|ms| self.calendar.end_of(ms)));
        self.note_outdated(now);
    }

    /// Lets later rows count from a reading that is in no open window. Returns the latest time of its counters.
    fn advance_counters(&mut self, reading: &Reading<'_, '_>) -> Option<i64> {
        if !self.has_counters {
            return None;
        }
        let last_ms = self.stored.groups.add_late(reading);
        self.counters_bytes = self.stored.groups.limit_counters(self.bytes_max / 4);
        last_ms
    }

    fn note_outdated(&mut self, now: Clocks) {
        self.outdated_between = Some((self.outdated_between.map_or(now.instant, |(first, _)| first), now.instant));
    }

    /// Frees the memory of a window, whose rows then come from the source. Returns false if that is not possible.
    pub(super) fn postpone(&mut self, start: i64, now: Clocks) -> bool {
        let is_possible = self.may_correct(start, None) && !self.is_future(start, now);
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
        let Stored { marks, outdated, .. } = &mut self.stored;
        starts.for_each(|start| marks.note_start(start));
        let last_of_window = |ms| self.calendar.end_of(ms) - 1;
        let limits = match self.topic_group {
            None => Limits { of_all_ms: marks.deleted_ms(None).map_or(i64::MIN, last_of_window), ..Limits::default() },
            Some(topic_group) => Limits {
                of_all_ms: marks.deleted_elsewhere_ms.map_or(i64::MIN, last_of_window),
                topic_group,
                of_topics: marks.deleted.iter().map(|(topic, ms)| (topic.clone(), last_of_window(*ms))).collect(),
            },
        };
        let lost = outdated.give_up(&limits, marks.newly_deleted_ms.take());
        self.count_lost(lost);
        let end_ms = self.last_ended(now) + 1;
        (self.stored.outdated.due(limits, self.stored.groups.last.histories(), end_ms), end_ms)
    }

    /// Takes the first window of some late records that are in no row, and their number.
    fn count_lost(&mut self, lost: Option<(i64, u64)>) {
        let Some((first_ms, records)) = lost else { return };
        if self.stored.late.records == 0 {
            self.stored.late.first = format!("the window of {}", crate::time::format(first_ms));
        }
        self.stored.late.records += records;
    }

    /// Takes a reading from before the start. A counter goes on from it, and it is late if it arrives after the history.
    pub fn add_before_start(&mut self, reading: &Reading<'_, '_>) {
        self.advance_counters(reading);
        let place = (reading.row.topic, reading.row.partition, reading.row.record.offset);
        if self.corrects && self.has_counters {
            self.stored.marks.add(place, reading.time_ms);
        }
        if self.stored.has_read_history {
            self.stored.before_start.add(place, "");
        }
    }

    /// Notes that the outdated rows before a time have been returned or refused.
    pub fn finish_corrections(&mut self, end_ms: i64, refusals: &Refusals, now: Clocks) {
        self.count_lost(refusals.lost);
        self.stored.groups.last.add_refusals(refusals);
        self.stored.outdated.finish(end_ms);
        self.outdated_between = (!self.stored.outdated.is_empty()).then_some((now.instant, now.instant));
    }
}

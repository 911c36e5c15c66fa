//! Decides when a window closes while records still arrive. A record's time alone never closes one: the clock must have
//! passed the window, and the window must have been without records for a while.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use tidemark_client::Record;
use tokio::time::Instant;

use super::{Groups, Outdated, Reading, marks::Marks, spans::Spans};
use crate::{Count, Query, time::Calendar};

mod corrections;

/// The memory of an open window besides its rows.
const WINDOW_BYTES: usize = 160;
/// Beyond this many ranges of closed windows, the two nearest are joined.
const CLOSED_RANGES_MAX: usize = 256;
/// The pause, in grace periods, after which a backlog counts as complete.
const BACKLOG_PAUSE: u32 = 6;
/// The most grace periods for which a window waits for other partitions, or for a sender whose clock is slow.
const PATIENCE: u32 = 60;
/// How long the last windows of a copy wait for its mirror.
const OUTAGE_MS_MAX: i64 = 86_400_000;

/// A moment by the wall clock, which can be wrong, and by the monotonic one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clocks {
    pub wall_ms: i64,
    pub instant: Instant,
}

/// After a restart, the waiting times begin again.
#[derive(Debug, Serialize, Deserialize)]
struct Open {
    newest_ms: i64,
    /// Whether its last record arrived after the grace period.
    is_backlog: bool,
    #[serde(skip, default = "Instant::now")]
    opened: Instant,
    #[serde(skip, default = "Instant::now")]
    touched: Instant,
}

/// What must survive a restart. Routes store it, so its names must stay.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stored {
    groups: Groups,
    open: BTreeMap<i64, Open>,
    /// The sorted times of the closed windows.
    closed: Spans,
    /// The starts of the first and the last window that closed early to make room.
    closed_early: Option<(i64, i64)>,
    /// The newest timestamp of any record, whether it matched or not.
    pub source_ms: i64,
    /// The newest time in each partition that was not in the future.
    reached: BTreeMap<i32, i64>,
    pub late: Count,
    pub without_room: Count,
    #[serde(default, skip_serializing_if = "Count::is_zero")]
    pub before_start: Count,
    #[serde(default, skip_serializing_if = "Outdated::is_empty")]
    outdated: Outdated,
    #[serde(default, skip_serializing_if = "Marks::is_empty")]
    marks: Marks,
    /// Whether a follower that begins at a time has caught up once.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_read_history: bool,
}

#[derive(Debug)]
pub(crate) struct Windows {
    query: Arc<Query>,
    calendar: Calendar,
    grace: Duration,
    pub corrects: bool,
    has_counters: bool,
    topic_group: Option<usize>,
    /// When the first and the last of the outdated rows were noted.
    outdated_between: Option<(Instant, Instant)>,
    bytes_max: usize,
    /// The memory for the last readings of counters.
    counters_bytes: usize,
    pub stored: Stored,
    /// When a record last arrived for an open window after its grace period.
    backlog_seen: Instant,
    /// Whether a window waits for the mirror that feeds the source.
    awaits_mirror: bool,
    /// The rows of closed windows.
    pub finished: VecDeque<Record>,
}

impl Windows {
    /// Returns `None` if the query has no window.
    pub fn new(query: Arc<Query>, mut stored: Stored, bytes_max: usize) -> Option<Self> {
        let plan = query.summary.as_ref()?;
        stored.groups.measure();
        stored.groups.is_streaming = true;
        Some(Self {
            calendar: plan.calendar.clone()?,
            grace: plan.grace,
            corrects: plan.corrects,
            has_counters: plan.has_counters(),
            topic_group: plan.topic_group(),
            outdated_between: (!stored.outdated.is_empty()).then(|| (Instant::now(), Instant::now())),
            query,
            bytes_max,
            counters_bytes: stored.groups.limit_counters(bytes_max / 4),
            stored,
            backlog_seen: Instant::now(),
            awaits_mirror: false,
            finished: VecDeque::new(),
        })
    }

    pub fn add(&mut self, reading: Reading<'_, '_>, now: Clocks) {
        let (start, time_ms, row) = (reading.key.start_ms, reading.time_ms, reading.row);
        let place = (row.topic, row.partition, row.record.offset);
        if time_ms <= now.wall_ms {
            let reached = self.stored.reached.entry(row.partition).or_insert(time_ms);
            *reached = time_ms.max(*reached);
        }
        if self.corrects && !self.is_future(start, now) {
            self.stored.marks.add(place, time_ms);
        }
        let has_room = self.is_closed(start) || self.make_room(&reading, now);
        if self.is_closed(start) && self.may_correct(start, self.topic_group.map(|_| row.topic)) {
            return self.add_late(&reading, now);
        } else if self.is_closed(start) {
            let was_early = self.stored.closed_early.is_some_and(|(first, last)| (first..=last).contains(&start));
            return if was_early { &mut self.stored.without_room } else { &mut self.stored.late }.add(place, "");
        } else if !has_room {
            return self.stored.without_room.add(place, "");
        }
        let (is_backlog, touched) = (start <= self.last_ended(now), now.instant);
        let open =
            self.stored.open.entry(start).or_insert(Open { newest_ms: time_ms, is_backlog, opened: touched, touched });
        (open.newest_ms, open.is_backlog, open.touched) = (open.newest_ms.max(time_ms), is_backlog, touched);
        if is_backlog {
            self.backlog_seen = touched;
        }
        self.stored.groups.add(reading);
    }

    /// A counter's increase is counted once, so no window can open before one that has closed.
    fn is_closed(&self, start: i64) -> bool {
        let is_passed = || self.has_counters && start < self.closed_end();
        !self.stored.open.contains_key(&start) && (self.stored.closed.contains(start) || is_passed())
    }

    fn closed_end(&self) -> i64 {
        self.stored.closed.0.last().map_or(i64::MIN, |last| last.end)
    }

    /// Returns the windows that may close once all records have been added that existed at this moment.
    pub fn due(&self, now: Clocks) -> impl Iterator<Item = i64> {
        let slowest = self.stored.reached.values().copied().min().unwrap_or(i64::MIN);
        let fastest = self.stored.reached.values().copied().max().unwrap_or(i64::MIN);
        let (patience, span) = (self.grace * PATIENCE, |ms: i64| Duration::from_millis(ms.unsigned_abs()));
        let is_backlog_arriving = now.instant < self.backlog_seen + self.grace * BACKLOG_PAUSE;
        let is_due = move |(start, open): &(&i64, &Open)| {
            let end = self.calendar.end_of(**start);
            let wait = match () {
                () if slowest >= end => Duration::ZERO,
                () if open.is_backlog && is_backlog_arriving => patience,
                // The sender's own clock needs this long to reach the end.
                () => span(end.saturating_sub(open.newest_ms)).min(patience),
            };
            // A sender that repeats one old time must not keep its window open.
            let is_overdue =
                fastest >= end && now.instant >= open.opened + span(self.calendar.length_ms()) + 2 * patience;
            is_overdue || now.instant >= open.touched + wait + self.grace
        };
        let ended = self.stored.open.range(..=self.last_ended(now));
        ended.take_while(move |window| !self.has_counters || is_due(window)).filter(is_due).map(|(start, _)| *start)
    }

    /// A copy is also silent while its link is down, so its windows stay open until a later record has arrived.
    pub fn await_mirror(&mut self, now: Clocks) {
        let first = self.calendar.start_of(self.stored.source_ms.max(now.wall_ms - OUTAGE_MS_MAX));
        let last = self.last_ended(now);
        self.awaits_mirror = false;
        for (_, open) in self.stored.open.range_mut(first..).take_while(|(start, _)| **start <= last) {
            (open.opened, open.touched, open.is_backlog, self.awaits_mirror) = (now.instant, now.instant, true, true);
        }
    }

    pub fn close_due(&mut self, now: Clocks) {
        self.due(now).collect::<Vec<_>>().into_iter().for_each(|start| self.close(start));
    }

    pub fn close_all(&mut self) {
        while let Some((start, _)) = self.stored.open.first_key_value() {
            self.close(*start);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.stored.open.is_empty() && self.stored.outdated.is_empty()
    }

    pub fn notes(&self, now: Clocks) -> impl Iterator<Item = String> {
        let last = self.stored.open.last_key_value().filter(|(start, _)| self.is_future(**start, now));
        let limit = self.bytes_max >> 20;
        [
            self.stored.late.note(match self.corrects {
                true if self.topic_group.is_none() && self.stored.marks.has_many_topics() => {
                    "came too late for a window that needs records that one of the topics may have deleted; with `--group-by topic`, \
                     that holds back no other topic"
                }
                true => "came too late for a window that needs records that the source may have deleted",
                false => "came too late for a window that had closed; `--late correct` writes new rows for such records",
            }),
            self.stored.before_start.note("arrived with a time before the start, for which there is no window; `tidemark export` reads such records"),
            self.stored.without_room.note(&format!(
                "found no room in the {limit} MiB for open windows; use fewer groups or longer windows, and `tidemark export` for old \
                 records that are not in the order of their times"
            )),
            Some(self.stored.groups.resets_and_beginnings()[0]).filter(|count| *count > 0).map(crate::summary::note_of_resets),
            self.awaits_mirror.then(|| "the source is a copy, so its last window waits up to a day for a later record".to_owned()),
            last.map(|(start, _)| {
                format!(
                    "the window of {} lies in the future and stays open until then; check the clocks",
                    crate::time::format(*start)
                )
            }),
        ]
        .into_iter()
        .flatten()
    }

    /// Returns the latest start of a window whose grace period is over.
    fn last_ended(&self, now: Clocks) -> i64 {
        self.calendar.start_of(now.wall_ms - self.grace.as_millis() as i64) - 1
    }

    fn is_future(&self, start: i64, now: Clocks) -> bool {
        start > now.wall_ms + (self.grace * BACKLOG_PAUSE).as_millis() as i64
    }

    fn bytes(&self) -> usize {
        self.stored.groups.bytes() + self.counters_bytes + self.stored.open.len() * WINDOW_BYTES
    }

    /// Closes the oldest windows early if the memory is full. Returns whether the reading may be added.
    fn make_room(&mut self, reading: &Reading<'_, '_>, now: Clocks) -> bool {
        // The rest is for existing rows whose values grow.
        let (own, for_new_rows) = (reading.key.start_ms, self.bytes_max / 8 * 7);
        let limit = match () {
            () if self.bytes() < for_new_rows / 2 => return true,
            () if self.stored.groups.contains(&reading.key) => self.bytes_max,
            // Such rows stay for long, so they must leave room for the others.
            () if self.is_future(own, now) => return false,
            () => for_new_rows,
        };
        while self.bytes() >= limit {
            let mut ended = self.stored.open.range(..self.calendar.start_of(now.wall_ms)).map(|(start, _)| *start);
            let oldest = ended.find(|start| *start != own || self.has_counters);
            if self.corrects && self.postpone(oldest.unwrap_or(own), now) {
                if self.is_closed(own) {
                    return false;
                }
                continue;
            }
            let Some(oldest) = oldest.filter(|oldest| *oldest < own || !self.has_counters) else { return false };
            self.close(oldest);
            let (first, last) = self.stored.closed_early.unwrap_or((oldest, oldest));
            self.stored.closed_early = Some((first.min(oldest), last.max(oldest)));
        }
        true
    }

    fn close(&mut self, start: i64) {
        let Stored { groups, open, closed, .. } = &mut self.stored;
        open.remove(&start);
        self.finished.extend(std::iter::from_fn(|| groups.take_from(start, &self.query)));
        closed.add(start..self.calendar.end_of(start), CLOSED_RANGES_MAX);
        self.counters_bytes = groups.limit_counters(self.bytes_max / 4);
    }
}

//! The unfinished rows of a summary, sorted by window and group.

use std::hash::Hasher;

use compact_str::CompactString;
use serde::{Deserialize, Serialize};
use tidemark_client::Record;

use super::{
    Column, Function, Outdated, Plan, Refusals,
    aggregate::{Aggregate, number_of},
    counters::{CounterId, LastReadings, Point},
    refusals::Stretch,
    rows::{Rows, Wanted},
};
use crate::{Query, Row, Type, Value, filter::json_header, json, row::Remark};

/// The memory of a row besides its group and its aggregates.
const ROW_BYTES: usize = 160;
/// About this many readings of a counter are kept in a row: for a range, and while records still arrive.
const POINTS_OF_RANGE: usize = 4096;
const POINTS_OF_STREAM: usize = 128;

/// Identifies a row of a summary.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupKey {
    /// The start of the window, or 0 in a summary without windows.
    pub start_ms: i64,
    /// The values of `group-by` as a JSON array.
    pub(super) group: CompactString,
}

/// A matching record, or one of its elements, on its way into a summary.
#[derive(Debug)]
pub struct Reading<'r, 'a> {
    /// The row to which it belongs.
    pub key: GroupKey,
    pub(crate) time_ms: i64,
    pub(super) row: &'r Row<'a>,
    pub(super) plan: &'a Plan,
}

/// Rows to which readings can still be added. All must come from the same query.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Groups {
    rows: Rows,
    #[serde(default, skip_serializing_if = "LastReadings::is_empty")]
    pub(super) last: LastReadings,
    #[serde(skip)]
    bytes: usize,
    #[serde(skip)]
    pub(super) is_streaming: bool,
}

impl<'a> Reading<'_, 'a> {
    /// Returns the counter of a column, and its reading. A counter belongs to one topic, key and series of Influx, unless
    /// the column names it.
    fn counter(&self, (number, column): (usize, &'a Column)) -> Option<(CounterId, Point)> {
        let operand = Some(column.operand.evaluate(self.row)).filter(|operand| !operand.is_null())?;
        let value = number_of(&operand, column, self.row).and_then(|number| number.exact_double());
        let Some(value) = value else {
            self.row.unreadable();
            return None;
        };
        let named = column.counter.as_ref().map(|name| name.evaluate(self.row).into_text());
        let name = named.as_deref().map(str::as_bytes).or(self.row.record.key.as_deref()).unwrap_or_default();
        // Routes store the id, so it must not depend on the release or the machine.
        let mut hasher = twox_hash::XxHash64::with_seed(number as u64);
        let series = self.row.series().filter(|_| named.is_none());
        for part in [self.row.topic.as_bytes(), self.key.group.as_bytes(), name].into_iter().chain(series) {
            hasher.write(&(part.len() as u32).to_le_bytes());
            hasher.write(part);
        }
        Some((hasher.finish(), (self.time_ms, value)))
    }

    #[inline(never)]
    fn add_to(&self, cell: &mut Aggregate, (number, column): (usize, &'a Column), is_streaming: bool) {
        if column.function != Function::Increase {
            let operand = column.operand.evaluate(self.row);
            if !operand.is_null() {
                cell.add(column, &operand, self.row, self.time_ms);
            }
        } else if let Some((id, point)) = self.counter((number, column))
            && let Some(counters) = cell.counters()
            && !counters.add(id, point, if is_streaming { POINTS_OF_STREAM } else { POINTS_OF_RANGE })
        {
            self.row.remark(Remark::Estimated);
        }
    }

    fn counters(&self) -> impl Iterator<Item = (CounterId, Point)> {
        let columns = self.plan.aggregates.iter().enumerate();
        columns.filter(|(_, column)| column.function == Function::Increase).filter_map(|column| self.counter(column))
    }
}

fn bytes_of(key: &GroupKey, cells: &[Aggregate]) -> usize {
    ROW_BYTES + key.group.len() + cells.iter().map(Aggregate::bytes).sum::<usize>()
}

impl Groups {
    /// Returns the rows before the first record. As in SQL, a summary without windows and groups always has one.
    pub fn new(query: &Query) -> Self {
        let mut groups = Self::default();
        if let Some(plan) = query.summary.as_ref().filter(|plan| plan.calendar.is_none() && plan.groups.is_empty()) {
            let key = GroupKey { start_ms: 0, group: "[]".into() };
            groups.rows.insert(key, vec![Aggregate::Empty; plan.aggregates.len()].into());
        }
        groups.measure();
        groups
    }

    /// Returns about the memory that the rows take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a reading to its row.
    #[inline]
    pub fn add(&mut self, reading: Reading<'_, '_>) {
        let Some(cells) = self.rows.get_mut(Wanted::of(&reading.key)) else { return self.add_row(reading) };
        let mut short = None;
        for (number, (cell, column)) in cells.iter_mut().zip(&reading.plan.aggregates).enumerate() {
            if !column.repeats_operand {
                short = column.operand.short_number(reading.row);
            }
            if !short.is_some_and(|short| cell.add_in_place(column.function, short)) {
                self.bytes -= cell.bytes();
                reading.add_to(cell, (number, column), self.is_streaming);
                self.bytes += cell.bytes();
            }
        }
    }

    /// The caller must not change the memory of the cells.
    #[inline]
    pub(super) fn cells_mut(&mut self, key: Wanted<'_>) -> Option<&mut [Aggregate]> {
        self.rows.get_mut(key).map(|cells| &mut **cells)
    }

    #[cold]
    fn add_row(&mut self, reading: Reading<'_, '_>) {
        let cells = vec![Aggregate::Empty; reading.plan.aggregates.len()];
        self.bytes += bytes_of(&reading.key, &cells);
        self.rows.insert(reading.key.clone(), cells.into());
        self.add(reading);
    }

    /// Discards the last row and returns its key, unless it is the only one.
    pub fn discard_last(&mut self) -> Option<GroupKey> {
        let key = self.rows.keys().last().filter(|_| self.rows.keys().len() > 1)?.clone();
        self.bytes -= bytes_of(&key, &self.rows.remove(&key)?);
        Some(key)
    }

    /// Finishes the first row. Its record has the start of the window, the group as its key, and the offset -1.
    pub fn take_first(&mut self, query: &Query) -> Option<Record> {
        self.take(&self.first_key()?.clone(), query)
    }

    /// Returns the key of the first row.
    #[doc(hidden)]
    pub fn first_key(&self) -> Option<&GroupKey> {
        self.rows.keys().first()
    }

    /// Returns whether a counter in the rows has no reading before them. [`Self::add_earlier`] then takes those. The rows
    /// of a correction know which counters have any before `ms`.
    #[doc(hidden)]
    pub fn seek_earlier(&mut self, only: Option<&Outdated>, ms: i64) -> bool {
        let all = self.rows.iter().flat_map(|(_, cells)| cells.iter().flat_map(Aggregate::times_of_counters));
        self.last.seek(all.map(|(id, _)| id).filter(|id| only.is_none_or(|only| only.has_reading_before(*id, ms))))
    }

    /// Takes a reading from before the range, from which a counter's increase counts.
    #[doc(hidden)]
    pub fn add_earlier(&mut self, reading: &Reading<'_, '_>) {
        for (id, point) in reading.counters() {
            if self.last.is_sought(id) {
                self.last.advance(id, point);
            }
        }
    }

    /// Takes a reading whose row is finished, so that later rows count from it. Returns the latest time that its counters had
    /// in the finished rows.
    pub(super) fn add_late(&mut self, reading: &Reading<'_, '_>) -> Option<i64> {
        reading.counters().map(|(id, point)| self.last.add_late(id, point)).max()
    }

    /// Returns what identifies each counter of the first row.
    #[doc(hidden)]
    pub fn first_counters(&self) -> impl Iterator<Item = u64> {
        self.first_stretches().map(|counter| counter.id)
    }

    /// Prepares the first row for replacing an earlier one. Returns false if it must not, and adds it to `refusals` then.
    #[doc(hidden)]
    pub fn admit_first(&mut self, only: &Outdated, refusals: &mut Refusals) -> bool {
        let starts =
            self.first_key().and_then(|key| refusals.admit(only, key, &Vec::from_iter(self.first_stretches())));
        starts.iter().flatten().for_each(|(id, point)| self.last.return_to(*id, *point));
        starts.is_some()
    }

    fn first_stretches(&self) -> impl Iterator<Item = Stretch> {
        let cells = self.rows.iter().take(1).flat_map(|(_, cells)| cells);
        cells.flat_map(Aggregate::times_of_counters).map(|(id, [first_ms, last_ms])| {
            let before_ms = self.last.before(id, first_ms).map(|before| before.0);
            Stretch { id, before_ms, first_ms, last_ms }
        })
    }

    /// Limits the memory for the last readings of counters, and returns it.
    #[doc(hidden)]
    pub fn limit_counters(&mut self, bytes_max: usize) -> usize {
        self.last.limit(bytes_max);
        self.last.bytes()
    }

    /// Returns how often counters fell, and how often one had no earlier reading.
    #[doc(hidden)]
    pub fn resets_and_beginnings(&self) -> [u64; 2] {
        [self.last.resets, self.last.beginnings]
    }

    /// Finishes the first row of a window.
    pub(super) fn take_from(&mut self, start_ms: i64, query: &Query) -> Option<Record> {
        let key = self.rows.keys().range(GroupKey { start_ms, group: "".into() }..).next()?;
        self.take(&Some(key).filter(|key| key.start_ms == start_ms)?.clone(), query)
    }

    pub(super) fn contains(&self, key: &GroupKey) -> bool {
        self.rows.keys().contains(key)
    }

    /// Counts the memory of rows that were read from storage.
    pub(super) fn measure(&mut self) {
        self.bytes = self.rows.iter().map(|(key, cells)| bytes_of(key, cells)).sum();
    }

    fn take(&mut self, key: &GroupKey, query: &Query) -> Option<Record> {
        /// JSON has times only as text.
        fn typed(value: Value<'_>, result: Option<Type>) -> Value<'_> {
            (result == Some(Type::Time)).then(|| value.time()).flatten().map_or(value, Value::Time)
        }
        let (plan, cells) = (query.summary.as_ref()?, self.rows.remove(key)?);
        self.bytes -= bytes_of(key, &cells);
        let groups = json::elements(&key.group, usize::MAX);
        let own_key = match groups[..] {
            [] | ["null"] => None,
            [only] => Some(Value::from_json(only).into_text().into_owned().into()),
            _ => Some(key.group.to_string().into()),
        };
        let timestamp_ms = plan.calendar.as_ref().map_or(-1, |_| key.start_ms.max(0));
        let record = Record { offset: -1, timestamp_ms, key: own_key, value: None, headers: vec![json_header()] };
        let mut row = Row::new("", 0, &record);
        row.results.push(Value::from_ms(key.start_ms).unwrap_or(Value::Null));
        row.results
            .extend(groups.iter().zip(&plan.groups).map(|(json, group)| typed(Value::from_json(json), group.result())));
        let aggregates = cells.iter().zip(&plan.aggregates);
        row.results
            .extend(aggregates.map(|(cell, column)| {
                typed(cell.result(column.function, &mut self.last), Some(column.operand.result))
            }));
        let value = query.project(&row).map(Into::into);
        Some(Record { value, ..record })
    }
}

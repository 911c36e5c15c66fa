//! The unfinished rows of a summary, sorted by window and group.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemark_client::Record;

use super::{Plan, aggregate::Aggregate};
use crate::{Query, Row, Type, Value, filter::json_header, json};

/// The memory of a row besides its group and its aggregates.
const ROW_BYTES: usize = 128;

/// Identifies a row of a summary.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupKey {
    /// The start of the window, or 0 in a summary without windows.
    pub start_ms: i64,
    /// The values of `group-by` as a JSON array.
    pub(super) group: Box<str>,
}

/// A matching record, or one of its elements, on its way into a summary.
#[derive(Debug)]
pub struct Reading<'r, 'a> {
    /// The row to which it belongs.
    pub key: GroupKey,
    pub(super) time_ms: i64,
    pub(super) row: &'r Row<'a>,
    pub(super) plan: &'a Plan,
}

/// Rows to which readings can still be added. All must come from the same query.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Groups {
    rows: BTreeMap<GroupKey, Box<[Aggregate]>>,
    #[serde(skip)]
    bytes: usize,
}

fn bytes_of(key: &GroupKey, cells: &[Aggregate]) -> usize {
    ROW_BYTES + key.group.len() + cells.iter().map(Aggregate::bytes).sum::<usize>()
}

impl Groups {
    /// Returns the rows before the first record. As in SQL, a summary without windows and groups always has one.
    pub fn new(query: &Query) -> Self {
        let mut groups = Self::default();
        if let Some(plan) = query.summary.as_ref().filter(|plan| plan.window.is_none() && plan.groups.is_empty()) {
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
    pub fn add(&mut self, Reading { key, time_ms, row, plan }: Reading<'_, '_>) {
        let cells = self.rows.entry(key).or_insert_with_key(|key| {
            let cells = vec![Aggregate::Empty; plan.aggregates.len()];
            self.bytes += bytes_of(key, &cells);
            cells.into()
        });
        for (cell, (function, operand)) in cells.iter_mut().zip(&plan.aggregates) {
            self.bytes -= cell.bytes();
            cell.add(*function, &operand.evaluate(row), row, time_ms);
            self.bytes += cell.bytes();
        }
    }

    /// Discards the last row and returns its key, unless it is the only one.
    pub fn discard_last(&mut self) -> Option<GroupKey> {
        let (key, cells) = (self.rows.len() > 1).then(|| self.rows.pop_last())??;
        self.bytes -= bytes_of(&key, &cells);
        Some(key)
    }

    /// Finishes the first row. Its record has the start of the window, the group as its key, and the offset -1.
    pub fn take_first(&mut self, query: &Query) -> Option<Record> {
        self.take(&self.rows.first_key_value()?.0.clone(), query)
    }

    /// Finishes the first row of a window.
    pub(super) fn take_from(&mut self, start_ms: i64, query: &Query) -> Option<Record> {
        let (key, _) = self.rows.range(GroupKey { start_ms, group: "".into() }..).next()?;
        self.take(&Some(key).filter(|key| key.start_ms == start_ms)?.clone(), query)
    }

    pub(super) fn contains(&self, key: &GroupKey) -> bool {
        self.rows.contains_key(key)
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
        let timestamp_ms = plan.window.map_or(-1, |_| key.start_ms.max(0));
        let record = Record { offset: -1, timestamp_ms, key: own_key, value: None, headers: vec![json_header()] };
        let mut row = Row::new("", 0, &record);
        row.results.push(Value::from_ms(key.start_ms).unwrap_or(Value::Null));
        row.results
            .extend(groups.iter().zip(&plan.groups).map(|(json, group)| typed(Value::from_json(json), group.result())));
        let aggregates = cells.iter().zip(&plan.aggregates);
        row.results
            .extend(aggregates.map(|(cell, (function, operand))| typed(cell.result(*function), Some(operand.result))));
        let value = query.project(&row).map(Into::into);
        Some(Record { value, ..record })
    }
}

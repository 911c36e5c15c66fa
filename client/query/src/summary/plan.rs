//! The window, the groups and the aggregates of a query.

use std::time::Duration;

use super::{Function, GroupKey, Reading, aggregate::stored};
use crate::{
    Clauses, QueryError, Row, Selected, Value,
    language::{Expression, Grouping, Names, Parser},
    time,
};

/// Windows count from Monday, 3 January 2000, so that weeks begin on Mondays.
const ORIGIN_MS: i64 = 946_857_600_000;
const SPAN_MAX: Duration = Duration::from_secs(366 * 86_400);
const GRACE_DEFAULT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// `None` if all records share one window.
    pub window: Option<Duration>,
    pub grace: Duration,
    time: Option<Expression>,
    pub(super) groups: Vec<Selected>,
    pub(super) aggregates: Vec<(Function, Expression)>,
}

impl Plan {
    /// Returns `None` if the query is not a summary. Otherwise it replaces `columns` by those of the result.
    pub fn parse(
        clauses: &Clauses,
        columns: &mut Option<Vec<Selected>>,
        names: &mut Names,
    ) -> Result<Option<Self>, QueryError> {
        let span = |name| {
            let Some(text) = clauses.get(name) else { return Ok(None) };
            match time::span(text.trim()) {
                Ok(span) if span.is_zero() || span > SPAN_MAX => {
                    Err(clauses.mistake(name, "write a span from 1ms to 366d"))
                }
                span => span.map(Some).map_err(|cause| clauses.mistake(name, cause)),
            }
        };
        let (window, grace, group_by) =
            (span("window")?, span("grace")?.unwrap_or(GRACE_DEFAULT), clauses.get("group-by"));
        if let Some(name) = ["time", "grace"].into_iter().find(|name| window.is_none() && clauses.get(name).is_some()) {
            return Err(clauses.mistake(name, "this has an effect only together with a window"));
        } else if window.is_none() && group_by.is_none() && !names.has_aggregate {
            return Ok(None);
        }
        let select = clauses.get("select").unwrap_or("COUNT(*) AS count");
        let selected = columns.take().map_or_else(|| Parser::columns("select", select, names), Ok)?;
        let groups = group_by.map_or(Ok(Vec::new()), |text| Parser::columns("group-by", text, names))?;
        for (name, list) in [("select", &selected), ("group-by", &groups)] {
            if list.iter().any(|column| column.expression.is_none()) {
                return Err(clauses.mistake(name, "a summary has no *; name each column"));
            }
        }
        if groups.iter().flat_map(|group| &group.expression).any(Expression::is_literal) {
            return Err(clauses.mistake("group-by", "a constant gives only one group; name a field, such as key"));
        }
        let time = clauses.get("time").map(|text| Parser::time(text, names)).transpose()?;
        let mut grouping =
            Grouping { texts: [select, group_by.unwrap_or_default()], groups: &groups, aggregates: Vec::new() };
        *columns = Some(grouping.columns(selected, window.is_some())?);
        let aggregates = grouping.aggregates;
        Ok(Some(Self { window, grace, time, groups, aggregates }))
    }

    pub fn window_ms(&self) -> i64 {
        self.window.map_or(0, |window| window.as_millis() as i64)
    }

    /// Finds the window and the group of a row. Returns `None` if it has no time, and needs one.
    pub fn reading<'r, 'a>(&'a self, row: &'r Row<'a>) -> Option<Reading<'r, 'a>> {
        let time = self.time.as_ref().map_or_else(|| row.timestamp(), |time| time.evaluate(row));
        let time_ms = time.nanoseconds().map(|count| count.div_euclid(1_000_000) as i64);
        let start_ms = match self.window {
            Some(_) => time_ms.map(|ms| ms - (ms - ORIGIN_MS).rem_euclid(self.window_ms()))?,
            None => 0,
        };
        let mut group = "[".to_owned();
        for (index, column) in self.groups.iter().enumerate() {
            // 21 and 21.0 are the same group.
            let value = match column.evaluate(row) {
                number @ (Value::Digits(_) | Value::Double(_)) => number
                    .integer()
                    .map(Value::Integer)
                    .or_else(|| number.exact_double().map(Value::Double))
                    .unwrap_or(number),
                other => other,
            };
            group.extend((index > 0).then_some(','));
            group += stored(row, &value).as_deref().unwrap_or("null");
        }
        Some(Reading {
            key: GroupKey { start_ms, group: (group + "]").into() },
            time_ms: time_ms.unwrap_or(-1),
            row,
            plan: self,
        })
    }
}

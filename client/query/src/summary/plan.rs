//! The window, the groups and the aggregates of a query.

use std::{ops::Range, time::Duration};

use compact_str::CompactString;

use super::{Function, GroupKey, Reading, aggregate::store};
use crate::{
    Clauses, QueryError, Row, Selected, Value,
    language::{Expression, Grouping, Names, Parser},
    time::{self, Calendar},
};

const GRACE_MAX: Duration = Duration::from_secs(366 * 86_400);
const GRACE_DEFAULT: Duration = Duration::from_secs(10);
/// The years 0 to 9999, which RFC 3339 can write.
pub(super) const TIMES: Range<i64> = -62_167_219_200_000..253_402_300_800_000;

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    /// `None` if all records share one window.
    pub calendar: Option<Calendar>,
    pub grace: Duration,
    /// Whether late records lead to new rows for their windows.
    pub corrects: bool,
    /// The time of the windows, if it is not the topic's.
    pub time: Option<Expression>,
    pub(super) groups: Vec<Selected>,
    pub(super) aggregates: Vec<Column>,
}

/// One aggregate of a summary.
#[derive(Debug, Clone)]
pub(crate) struct Column {
    pub function: Function,
    pub operand: Expression,
    /// Whether the aggregate before it has the same operand.
    pub repeats_operand: bool,
    /// What tells the counters of `INCREASE` apart, in place of the key.
    pub counter: Option<Expression>,
}

/// What the next record of a sequence can use again.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    window: Range<i64>,
    group: String,
}

impl Plan {
    /// Returns `None` if the query is not a summary. Otherwise it replaces `columns` by those of the result.
    pub fn parse(
        clauses: &Clauses,
        columns: &mut Option<Vec<Selected>>,
        names: &mut Names,
    ) -> Result<Option<Self>, QueryError> {
        let text = |name| clauses.get(name).map(str::trim);
        let calendar = text("window").map(|text| Calendar::parse(text, names.zone.clone())).transpose();
        let calendar = calendar.map_err(|cause| clauses.mistake("window", cause))?;
        let grace = match text("grace").map_or(Ok(GRACE_DEFAULT), time::span) {
            Ok(span) if span.is_zero() || span > GRACE_MAX => Err("write a span from 1ms to 366d".to_owned()),
            span => span,
        };
        let grace = grace.map_err(|cause| clauses.mistake("grace", cause))?;
        let corrects = match text("late").map(str::to_ascii_lowercase).as_deref() {
            None | Some("skip") => false,
            Some("correct") => true,
            Some(_) => return Err(clauses.mistake("late", "write skip or correct")),
        };
        let group_by = clauses.get("group-by");
        let own_time = clauses.get("time").filter(|_| !clauses.prefers_timestamp());
        let of_windows = [("time", own_time), ("grace", text("grace")), ("late", text("late"))];
        if let Some((name, _)) = of_windows.into_iter().find(|(_, text)| calendar.is_none() && text.is_some()) {
            let advice =
                if name == "time" { "; the topic setting tidemark.payload.time also serves ranges" } else { "" };
            return Err(clauses.mistake(name, format!("this has an effect only together with a window{advice}")));
        } else if calendar.is_none() && group_by.is_none() && !names.has_aggregate {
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
        let time = own_time.map(|text| Parser::time(text, names)).transpose()?;
        let mut grouping =
            Grouping { texts: [select, group_by.unwrap_or_default()], groups: &groups, aggregates: Vec::new() };
        *columns = Some(grouping.columns(selected, calendar.is_some())?);
        let aggregates = grouping.aggregates;
        Ok(Some(Self { calendar, grace, corrects, time, groups, aggregates }))
    }

    /// Returns the number of the group that is the topic. With one, each row has the records of one topic.
    pub fn topic_group(&self) -> Option<usize> {
        self.groups.iter().position(|group| group.expression.as_ref().is_some_and(Expression::is_topic))
    }

    /// Whether a row depends on the windows before it.
    pub fn has_counters(&self) -> bool {
        self.aggregates.iter().any(|column| column.function == Function::Increase)
    }

    /// Finds the window and the group of a row. Returns `None` if it has no time, and needs one.
    #[inline]
    pub fn reading<'r, 'a>(&'a self, row: &'r Row<'a>, scratch: &mut Scratch) -> Option<Reading<'r, 'a>> {
        let time_ms =
            self.time.as_ref().map_or_else(|| row.time_ms(), |time| time.time_ms(row)).filter(|ms| TIMES.contains(ms));
        if let Some(calendar) = &self.calendar
            && !scratch.window.contains(&time_ms?)
        {
            scratch.window = calendar.window_of(time_ms?)?;
        }
        let group = &mut scratch.group;
        group.clear();
        group.push('[');
        for (index, column) in self.groups.iter().enumerate() {
            let mut value = column.evaluate(row);
            // 21 and 21.0 are the same group.
            if matches!(value, Value::Digits(_) | Value::Double(_))
                && let Some(number) =
                    value.integer().map(Value::Integer).or_else(|| value.exact_double().map(Value::Double))
            {
                value = number;
            }
            if index > 0 {
                group.push(',');
            }
            if store(group, row, &value).is_none() {
                group.push_str("null");
            }
        }
        group.push(']');
        let key = GroupKey { start_ms: scratch.window.start, group: CompactString::new(group) };
        Some(Reading { key, time_ms: time_ms.unwrap_or(-1), row, plan: self })
    }
}

//! A condition, a list of columns, a summary and a format of payloads, all optional.

use std::{collections::BTreeMap, sync::Arc};

use jiff::tz::TimeZone;
use tidemark_client::wire::{payload::PayloadSettings, topic_pattern::is_pattern, wanted_keys::WantedKeys};

use crate::{
    Clauses, QueryError, Row, Type, Value,
    clock::Clock,
    json,
    language::{Expression, Names, Parser},
    meaning::Meaning,
    payload::Payload,
    summary::Plan,
};

/// The size by which the selected columns may exceed twice their record. Further ones are null.
const GROWTH_BYTES_MAX: usize = 1 << 20;

/// A parsed query. The default selects all records as they are.
#[derive(Debug, Clone, Default)]
pub struct Query {
    pub(crate) clauses: Clauses,
    pub(crate) condition: Option<Expression>,
    pub(crate) columns: Option<Vec<Selected>>,
    pub(crate) names: Names,
    /// Whether `UNNEST` is used outside the condition.
    pub(crate) has_many_rows: bool,
    pub(crate) summary: Option<Plan>,
    pub(crate) payload: Option<Payload>,
    pub(crate) expects_json: bool,
    pub(crate) has_format_of_topic: bool,
    pub(crate) clock: Option<Clock>,
    /// The same query for topics whose settings differ.
    pub(crate) others: BTreeMap<String, Arc<Self>>,
}

/// One item of a list of columns.
#[derive(Debug, Clone)]
pub struct Selected {
    /// The name of the column.
    pub name: String,
    /// `None` stands for `*`.
    pub(crate) expression: Option<Expression>,
}

impl Selected {
    /// Returns the type of the column, or `None` for `*`.
    pub fn result(&self) -> Option<Type> {
        self.expression.as_ref().map(|expression| expression.result)
    }

    /// Whether the column depends on the record's key or headers.
    pub fn uses_key_or_headers(&self) -> bool {
        self.expression.as_ref().is_some_and(Expression::uses_key_or_headers)
    }

    /// Whether the column is just the field of the value that these names lead to.
    pub fn is_field(&self, names: &[String]) -> bool {
        self.expression.as_ref().is_some_and(|expression| expression.is_field(names))
    }

    /// Computes the column.
    #[inline]
    pub fn evaluate<'a>(&'a self, row: &Row<'a>) -> Value<'a> {
        self.expression.as_ref().map_or_else(|| row.value(), |expression| expression.evaluate(row))
    }
}

impl Query {
    /// Parses the texts of `where` and `select` into a query that gives at most one row for each record.
    ///
    /// # Errors
    /// The first mistake in them.
    pub fn parse(condition: Option<&str>, columns: Option<&str>) -> Result<Self, QueryError> {
        let query = Self::from_clauses(Clauses::of(condition, columns))?;
        if query.changes_rows() {
            return Err(query.clauses.mistake("select", "summaries and UNNEST are not possible here; use a route"));
        }
        Ok(query)
    }

    /// Parses any query.
    ///
    /// # Errors
    /// The first mistake in the clauses.
    pub fn from_clauses(clauses: Clauses) -> Result<Self, QueryError> {
        Self::with_settings(clauses, &PayloadSettings::default())
    }

    /// Parses a query for a topic with these settings.
    pub(crate) fn with_settings(clauses: Clauses, settings: &PayloadSettings) -> Result<Self, QueryError> {
        let mut names = Names { zone: clauses.zone()?, ..Names::default() };
        let mut columns = clauses.get("select").map(|text| Parser::columns("select", text, &mut names)).transpose()?;
        let summary = Plan::parse(&clauses, &mut columns, &mut names)?;
        let row_arrays = names.arrays.len();
        let has_many_rows = row_arrays > 0;
        if has_many_rows && columns.iter().flatten().any(|column| column.expression.is_none()) {
            return Err(clauses
                .mistake("select", "with UNNEST, a * would repeat the whole array in each row; name the columns"));
        }
        let condition = clauses.get("where").map(|text| Parser::condition(text, &mut names)).transpose()?;
        let Meaning { payload, expects_json, has_format_of_topic, time } = Meaning::of(&clauses, settings)?;
        let clock = time.map(|(text, id)| Clock::parse(&text, id, &mut names, row_arrays)).transpose()?;
        let others = BTreeMap::new();
        Ok(Self {
            clauses,
            condition,
            columns,
            names,
            has_many_rows,
            summary,
            payload,
            expects_json,
            has_format_of_topic,
            clock,
            others,
        })
    }

    /// Checks that the query gives rows before its source ends, as a route needs it.
    ///
    /// # Errors
    /// It is a summary without a window.
    pub fn endless(self) -> Result<Self, QueryError> {
        match self.is_summary() && self.window().is_none() {
            true => Err(self
                .clauses
                .mistake("window", "the summary of a topic that still grows needs a window, such as 1m")),
            false => Ok(self),
        }
    }

    /// Parses the query of a route. No window can wait for all topics of a pattern, so its summary corrects its rows.
    #[doc(hidden)]
    pub fn for_route(mut clauses: Clauses, source: &str) -> Result<Self, QueryError> {
        let needs_corrections = is_pattern(source) && clauses.get("window").is_some();
        if needs_corrections && clauses.get("late").is_none() {
            clauses.set("late", "correct").map_err(|cause| clauses.mistake("late", cause))?;
        }
        let query = Self::from_clauses(clauses)?.endless()?;
        if needs_corrections && !query.corrects() {
            return Err(query
                .clauses
                .mistake("late", "a window does not wait for the slowest topic of a pattern, so write correct"));
        }
        Ok(query)
    }

    /// Returns the texts from which the query was parsed.
    pub fn clauses(&self) -> &Clauses {
        &self.clauses
    }

    /// Whether a row stands for many records.
    pub fn is_summary(&self) -> bool {
        self.summary.is_some()
    }

    /// Returns the zone of local days, and of the dates that name none.
    #[doc(hidden)]
    pub fn zone(&self) -> Option<&TimeZone> {
        self.names.zone.as_ref()
    }

    /// Returns the length of a summary's windows. A month counts as 31 days.
    pub fn window(&self) -> Option<std::time::Duration> {
        Some(std::time::Duration::from_millis(self.summary.as_ref()?.calendar.as_ref()?.length_ms() as u64))
    }

    /// Whether the rows are something other than single records: summaries, or the elements of arrays.
    pub fn changes_rows(&self) -> bool {
        self.has_many_rows || self.is_summary()
    }

    /// Whether a record's rows depend on other records, so that a reader has a state besides its position.
    pub fn has_state(&self) -> bool {
        self.is_summary() || self.each().any(|own| matches!(own.payload, Some(Payload::Sparkplug)))
    }

    /// Returns the query that reads the columns back, with their types, from the rows that this one gives.
    #[must_use]
    pub fn of_rows(&self) -> Self {
        let columns = self.columns().map(|all| all.iter().map(Selected::read_back).collect());
        let members = self.columns.iter().flatten().map(|column| column.name.clone()).collect();
        Self { columns, names: Names { members, zone: self.names.zone.clone(), ..Names::default() }, ..Self::default() }
    }

    /// Whether the query has neither a condition nor columns.
    pub fn is_empty(&self) -> bool {
        self.condition.is_none() && self.columns.is_none()
    }

    /// Returns the texts of the condition and of the columns.
    pub fn texts(&self) -> [Option<&str>; 2] {
        ["where", "select"].map(|name| self.clauses.get(name).map(str::trim))
    }

    /// Returns the list of columns, if there is one.
    pub fn columns(&self) -> Option<&[Selected]> {
        self.columns.as_deref()
    }

    /// Returns the keys outside of which no record matches, if the condition names them. They do not apply to keys that
    /// are decoded first.
    pub fn wanted_keys(&self) -> Option<Arc<WantedKeys>> {
        WantedKeys::new(self.condition.as_ref()?.possible_keys()?).map(Arc::new)
    }

    /// Whether the condition is true.
    #[inline]
    pub fn matches<'a>(&'a self, row: &Row<'a>) -> bool {
        self.test(row) == Some(true)
    }

    #[inline]
    pub(crate) fn test<'a>(&'a self, row: &Row<'a>) -> Option<bool> {
        if self.names.arrays.is_empty() { self.test_element(row) } else { self.test_any_element(row) }
    }

    #[inline]
    pub(crate) fn test_element<'a>(&'a self, row: &Row<'a>) -> Option<bool> {
        if !row.is_in_time() {
            return Some(false);
        }
        let truth = self.condition.as_ref().map_or(Some(true), |condition| condition.test(row));
        if truth.is_some() {
            // What could not be read has not decided the result.
            row.take_unreadable();
        }
        truth
    }

    /// Returns the most bytes that the columns of a record may have. A list can name a large value many times.
    pub fn columns_bytes_max(row: &Row<'_>) -> usize {
        let bytes = [&row.record.key, &row.record.value].into_iter().flatten().map(|bytes| bytes.len());
        2 * bytes.sum::<usize>() + GROWTH_BYTES_MAX
    }

    /// Whether the rows have all fields of the values, and not only chosen columns.
    #[doc(hidden)]
    pub fn has_all_fields(&self) -> bool {
        self.columns().is_none_or(|columns| columns.iter().any(|column| column.expression.is_none()))
    }

    /// Returns the columns as a JSON object, in which `*` stands for the other members of the value.
    pub(crate) fn project<'a>(&'a self, row: &Row<'a>) -> Option<Vec<u8>> {
        let (columns, mut out, bytes_max) = (self.columns.as_ref()?, vec![b'{'], Self::columns_bytes_max(row));
        let mut write = |name: &str, value: Value<'_>| {
            out.extend((out.len() > 1).then_some(b','));
            json::write_text(&mut out, name);
            out.push(b':');
            match (value, self.zone()) {
                _ if out.len() > bytes_max => row.unreadable().write_json(&mut out),
                (Value::Time(time), Some(zone)) => {
                    out.push(b'"');
                    crate::time::write_local(&mut out, time, zone);
                    out.push(b'"');
                }
                (value, _) => value.write_json(&mut out),
            }
        };
        for column in columns {
            if let Some(expression) = &column.expression {
                write(&column.name, expression.evaluate(row));
            } else if let Some(members) = row.members() {
                let others = members.iter().filter(|(name, _)| columns.iter().all(|column| column.name != *name));
                others.for_each(|(name, text)| write(name, Value::from_json(text)));
            } else {
                write("_value", row.value());
            }
        }
        out.push(b'}');
        Some(out)
    }
}

//! The time of a record: the one in its payload if its topic names that, and otherwise its timestamp.

use tidemark_client::wire::payload::ClockId;

use crate::{
    QueryError, Row, Value,
    language::{Array, Expression, Names, Parser},
    row::Remark,
};

/// The most elements of a record whose times are read.
const ELEMENTS_MAX: usize = 1 << 18;

/// Where the payloads of a topic have their times.
#[derive(Debug, Clone)]
pub(crate) struct Clock {
    pub id: ClockId,
    pub text: String,
    pub expression: Expression,
    /// The array whose elements have times of their own, with its number in the query.
    array: Option<(usize, Array)>,
    /// Whether the query has a row for each of these elements.
    is_per_row: bool,
}

impl Clock {
    /// The query's other clauses must be in `names`. The first `row_arrays` of its arrays give rows.
    pub fn parse(text: &str, id: ClockId, names: &mut Names, row_arrays: usize) -> Result<Self, QueryError> {
        let mut alone = Names::default();
        let refusal = |message: &str| Err(QueryError::whole("time", text, message.to_owned()));
        if !Parser::time(text, &mut alone)?.uses_only_content() {
            return refusal("the time can depend only on value, headers and timestamp");
        } else if alone.arrays.len() > 1 {
            return refusal("the time can come from only one array");
        }
        // The time of a record must not depend on the zone or the arrays of a question.
        let zone = names.zone.take();
        let known = names.arrays.len();
        let expression = Parser::time(text, names)?;
        let number = alone.arrays.first().and_then(|own| names.arrays.iter().position(|array| array.1 == own.1));
        let array = number.map(|number| (number, names.arrays[number].clone()));
        names.arrays.truncate(known);
        names.zone = zone;
        Ok(Self {
            id,
            text: text.to_owned(),
            expression,
            array,
            is_per_row: number.is_some_and(|own| own < row_arrays),
        })
    }

    /// A record whose payload has no time takes its timestamp.
    #[inline]
    fn read<'a>(&'a self, row: &Row<'a>) -> Option<i64> {
        let was_unreadable = row.is_unreadable.get();
        let found = self.expression.time_ms(row);
        row.is_unreadable.set(was_unreadable);
        if found.is_none() && row.record.value.is_some() {
            row.remark(Remark::Untimed);
        }
        found.or_else(|| row.timestamp_ms())
    }

    /// Passes each time of a record to `visit`.
    #[inline]
    pub fn for_each_time<'a>(&'a self, row: &Row<'a>, mut visit: impl FnMut(i64)) {
        let Some((number, array)) = &self.array else { return self.read(row).into_iter().for_each(visit) };
        let was_unreadable = row.is_unreadable.get();
        let elements = row.elements_of(array, ELEMENTS_MAX);
        row.is_unreadable.set(was_unreadable);
        let own = row.elements.replace(vec![None; number + 1]);
        for index in 0..elements.len().max(1) {
            row.elements.borrow_mut()[*number] = elements.get(index).copied();
            self.read(row).into_iter().for_each(&mut visit);
        }
        row.elements.replace(own);
    }
}

impl<'a> Row<'a> {
    /// Returns the time. If the elements of an array have their own, that is the time of the current element, or for the
    /// whole record the latest of them.
    #[doc(hidden)]
    #[inline]
    pub fn time_ms(&self) -> Option<i64> {
        let Some(clock) = self.query.and_then(|query| query.clock.as_ref()) else { return self.timestamp_ms() };
        if clock.is_per_row && !self.elements.borrow().is_empty() {
            return clock.read(self);
        }
        *self.time_ms.get_or_init(|| {
            let mut latest = None;
            clock.for_each_time(self, |ms| latest = latest.max(Some(ms)));
            latest
        })
    }

    /// Returns [`Self::time_ms`] as a value.
    #[doc(hidden)]
    pub fn time(&self) -> Value<'a> {
        self.time_ms().map_or(Value::Null, |ms| Value::from_ms(ms).unwrap_or(Value::Integer(ms)))
    }

    #[inline]
    pub(crate) fn is_in_time(&self) -> bool {
        self.times.is_none_or(|times| times.contains(&self.time_ms().unwrap_or(-1)))
    }

    fn timestamp_ms(&self) -> Option<i64> {
        Some(self.record.timestamp_ms).filter(|ms| *ms != -1)
    }
}

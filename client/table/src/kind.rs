//! The type of a column: which values fit it, and how a sample chooses it.

use serde::{Deserialize, Serialize};
use tidemark_query::{Type, Value};

/// The largest integer up to which doubles have no gaps.
const EXACT_MAX: u64 = 1 << 53;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Boolean,
    Integer,
    Double,
    Text,
    /// Text that takes every value: a string as it is, and anything else as JSON.
    Any,
    /// A time in milliseconds.
    Millis,
    /// A time in microseconds.
    Micros,
}

impl Kind {
    /// Returns the cell for a value, or `None` if it would lose something. `keeps_digits` leaves numbers as they were sent.
    pub fn fit(self, value: Value<'_>, keeps_digits: bool) -> Option<Value<'_>> {
        match (self, &value) {
            (_, Value::Null) | (Self::Boolean, Value::Boolean(_)) | (Self::Text, Value::Text(_)) => Some(value),
            (Self::Any, _) => Some(Value::Text(value.into_text())),
            (Self::Integer, Value::Integer(_) | Value::Double(_) | Value::Digits(_)) => {
                value.integer().map(Value::Integer)
            }
            (Self::Double, Value::Integer(_) | Value::Double(_) | Value::Digits(_)) => {
                value.exact_double().map(|number| if keeps_digits { value } else { Value::Double(number) })
            }
            (Self::Millis | Self::Micros, _) => {
                let unit = if self == Self::Millis { 1_000_000 } else { 1000 };
                value.time().filter(|time| time.subsec_nanosecond() % unit == 0).map(Value::Time)
            }
            _ => None,
        }
    }
}

/// What a sample has seen of one column.
#[derive(Debug, Clone, Default)]
pub(crate) struct Votes {
    /// The type that the query or a schema states.
    stated: Option<Type>,
    values: u64,
    booleans: u64,
    numbers: u64,
    texts: u64,
    times: u64,
    has_large_integer: bool,
    has_fraction: bool,
    has_micros: bool,
}

impl Votes {
    /// Versions of a schema may state different types, and then the values decide.
    pub fn state(&mut self, stated: Type) {
        self.stated = Some(if self.stated.is_none_or(|earlier| earlier == stated) { stated } else { Type::Number });
    }

    pub fn is_stated(&self) -> bool {
        self.stated.is_some()
    }

    pub fn add(&mut self, value: &Value<'_>) {
        self.values += u64::from(*value != Value::Null);
        if self.stated == Some(Type::Time) || matches!(value, Value::Time(_)) {
            self.has_micros |= value.time().is_some_and(|time| time.subsec_nanosecond() % 1_000_000 != 0);
        }
        match value {
            Value::Boolean(_) => self.booleans += 1,
            Value::Text(_) => self.texts += 1,
            Value::Time(_) => self.times += 1,
            Value::Integer(_) | Value::Double(_) | Value::Digits(_) => match value.integer() {
                Some(whole) => {
                    self.numbers += 1;
                    self.has_large_integer |= whole.unsigned_abs() > EXACT_MAX;
                }
                None if value.exact_double().is_some() => (self.numbers, self.has_fraction) = (self.numbers + 1, true),
                None => {}
            },
            Value::Null | Value::Bytes(_) | Value::Json(_) => {}
        }
    }

    /// Returns the stated type, or else that of nine in ten values. Numbers are doubles, because devices print 21.0 as 21.
    pub fn kind(&self) -> Option<Kind> {
        let is_usual = |count: u64| count >= self.values - self.values / 10;
        let time = if self.has_micros { Kind::Micros } else { Kind::Millis };
        Some(match self.stated {
            Some(Type::Boolean) => Kind::Boolean,
            Some(Type::Integer) => Kind::Integer,
            Some(Type::Double) => Kind::Double,
            Some(Type::Text | Type::Any) => Kind::Any,
            Some(Type::Time) => time,
            _ if self.values == 0 => return None,
            _ if is_usual(self.numbers) && self.has_large_integer && !self.has_fraction => Kind::Integer,
            _ if is_usual(self.numbers) => Kind::Double,
            _ if is_usual(self.booleans) => Kind::Boolean,
            _ if is_usual(self.texts) => Kind::Text,
            _ if is_usual(self.times) => time,
            _ => Kind::Any,
        })
    }
}

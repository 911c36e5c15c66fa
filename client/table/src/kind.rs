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
    /// A time in nanoseconds, which must lie between the years 1678 and 2261.
    Nanos,
    /// The same as a plain integer. It stands beside a coarser time in Parquet, because Spark refuses the other type.
    Count,
}

impl Kind {
    /// Returns the nanoseconds in one step of a time.
    pub fn time_unit(self) -> Option<i128> {
        match self {
            Self::Millis => Some(1_000_000),
            Self::Micros => Some(1000),
            Self::Nanos | Self::Count => Some(1),
            _ => None,
        }
    }

    /// Returns the end of the name of a further column with this type.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Boolean => "boolean",
            Self::Integer => "bigint",
            Self::Double => "double",
            Self::Text | Self::Any => "text",
            Self::Millis | Self::Micros => "timestamp",
            Self::Nanos | Self::Count => "ns",
        }
    }

    /// Returns the cell for a number in quotes.
    pub fn fit_unquoted(self, value: &Value<'_>, keeps_digits: bool) -> Option<Value<'static>> {
        let number = value.unquoted()?;
        match self {
            Self::Integer => number.integer().map(Value::Integer),
            Self::Double if keeps_digits && let Some(whole) = number.exact_double().and(number.integer()) => {
                Some(Value::Integer(whole))
            }
            Self::Double => number.exact_double().map(Value::Double),
            _ => None,
        }
    }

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
            (Self::Double, _) => {
                value.not_finite().map(|number| if keeps_digits { value } else { Value::Double(number) })
            }
            _ => {
                let (unit, count) = (self.time_unit()?, value.nanoseconds()?);
                if self == Self::Count {
                    return count.try_into().ok().map(Value::Integer);
                }
                Value::from_nanoseconds(count).filter(|_| count % unit == 0 && i64::try_from(count / unit).is_ok())
            }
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
    /// The texts that stand for NaN or an infinity.
    not_finite: u64,
    /// The texts that are numbers in quotes.
    quoted: u64,
    has_large_integer: bool,
    has_fraction: bool,
    has_micros: bool,
    has_nanos: bool,
}

impl Votes {
    /// Versions of a schema may state different types, and then the values decide.
    pub fn state(&mut self, stated: Type) {
        self.stated = Some(if self.stated.is_none_or(|earlier| earlier == stated) { stated } else { Type::Number });
    }

    pub fn stated(&self) -> Option<Type> {
        self.stated
    }

    pub fn add(&mut self, value: &Value<'_>) {
        self.values += u64::from(*value != Value::Null);
        if self.stated == Some(Type::Time) || matches!(value, Value::Time(_)) {
            let count = value.nanoseconds().unwrap_or(0);
            self.has_micros |= count % 1_000_000 != 0;
            self.has_nanos |= count % 1000 != 0;
        }
        self.not_finite += u64::from(value.not_finite().is_some());
        self.quoted += u64::from(Kind::Double.fit_unquoted(value, false).is_some());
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
    /// An incremental export keeps its types, so it leaves room for finer times in Avro, and takes NaN alone for a number.
    pub fn kind(&self, is_incremental: bool) -> Option<Kind> {
        let is_usual = |count: u64| count >= self.values - self.values / 10;
        let time = match (self.has_nanos, self.has_micros || is_incremental && self.times == 0) {
            (true, _) => Kind::Nanos,
            (_, true) => Kind::Micros,
            _ => Kind::Millis,
        };
        Some(match self.stated {
            Some(Type::Boolean) => Kind::Boolean,
            Some(Type::Integer) => Kind::Integer,
            Some(Type::Double) => Kind::Double,
            Some(Type::Text | Type::Any) => Kind::Any,
            Some(Type::Time) => time,
            _ if self.values == 0 => return None,
            _ if is_usual(self.numbers) && self.has_large_integer && !self.has_fraction => Kind::Integer,
            _ if is_usual(self.numbers + self.not_finite) && (self.numbers > 0 || is_incremental) => Kind::Double,
            _ if is_usual(self.numbers + self.not_finite + self.quoted)
                && self.numbers > 0
                && !self.has_large_integer =>
            {
                Kind::Double
            }
            _ if is_usual(self.booleans) => Kind::Boolean,
            _ if is_usual(self.texts) => Kind::Text,
            _ if is_usual(self.times) => time,
            _ => Kind::Any,
        })
    }

    /// Returns the type that these values need besides those of the columns which their field has already.
    pub fn further_kind(&self, known: &[Kind]) -> Option<Kind> {
        let kind = match self.kind(true)? {
            _ if self.values == self.not_finite => return None,
            Kind::Text if self.texts == self.quoted + self.not_finite && known.contains(&Kind::Double) => return None,
            Kind::Nanos => Kind::Count,
            // The round in which a field changes has values of both types.
            Kind::Any | Kind::Text
                if self.numbers > 0 && self.numbers >= self.values / 10 && !known.contains(&Kind::Double) =>
            {
                Kind::Double
            }
            Kind::Text => Kind::Any,
            kind => kind,
        };
        let holds = |column: &Kind| match (*column, kind) {
            (Kind::Integer, Kind::Double) => !self.has_fraction && self.stated != Some(Type::Double),
            (Kind::Double, Kind::Integer) => !self.has_large_integer,
            (Kind::Text, Kind::Any) | (Kind::Nanos | Kind::Micros, Kind::Micros | Kind::Millis) => true,
            (Kind::Nanos, Kind::Count) | (Kind::Count, Kind::Micros | Kind::Millis) => true,
            (Kind::Millis, Kind::Micros) => !self.has_micros,
            (column, kind) => column == kind,
        };
        (!known.iter().any(holds)).then_some(kind)
    }
}

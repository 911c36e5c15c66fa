//! The state of one aggregate in one row. Its result does not depend on the order in which the records are added,
//! except for the last digit of a sum of doubles.

use serde::{Deserialize, Serialize};

use crate::{Row, Value};

/// The longest value of a group, and of `MIN`, `MAX`, `FIRST` and `LAST`. A longer one counts as unreadable.
const VALUE_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Function {
    Count,
    Sum,
    Avg,
    Min,
    Max,
    First,
    Last,
}

impl Function {
    /// Takes a name in capitals.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name {
            "COUNT" => Self::Count,
            "SUM" => Self::Sum,
            "AVG" => Self::Avg,
            "MIN" => Self::Min,
            "MAX" => Self::Max,
            "FIRST" => Self::First,
            "LAST" => Self::Last,
            _ => return None,
        })
    }
}

/// The time, the partition and the offset of a value.
type Place = (i64, i32, i64);

/// Routes store this, so its names and its order must stay.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Aggregate {
    Empty,
    Count(i64),
    /// The count, the sum of the integers, and the sum of the doubles with its rounding error.
    Sum(i64, i128, Option<(f64, f64)>),
    /// The JSON of a value.
    Chosen(Box<str>, Place),
}

/// Returns the JSON of a value, unless that is too long to keep.
pub(super) fn stored(row: &Row<'_>, value: &Value<'_>) -> Option<Box<str>> {
    let mut out = Vec::new();
    value.write_json(&mut out);
    if out.len() > VALUE_BYTES_MAX {
        row.unreadable();
        return None;
    }
    String::from_utf8(out).ok().map(Into::into)
}

/// Among values that cannot be compared, numbers count. A text such as `ERR` thus hides no reading.
fn rank(value: &Value<'_>) -> Option<u8> {
    match value {
        Value::Text(_) | Value::Time(_) => Some(1),
        Value::Boolean(_) => Some(0),
        other => other.number().map(|_| 2),
    }
}

impl Aggregate {
    pub fn add(&mut self, function: Function, value: &Value<'_>, row: &Row<'_>, time_ms: i64) {
        let place = (time_ms, row.partition, row.record.offset);
        let is_chosen = match (function, &mut *self) {
            _ if *value == Value::Null => return,
            (Function::Count, Self::Count(count)) => return *count += 1,
            (Function::Count, _) => return *self = Self::Count(1),
            (Function::Sum | Function::Avg, _) => return self.add_number(value, row),
            (Function::First, Self::Chosen(_, known)) => place < *known,
            (Function::Last, Self::Chosen(_, known)) => place >= *known,
            (Function::Min | Function::Max, _) if rank(value).is_none() => return drop(row.unreadable()),
            (_, Self::Chosen(known, _)) => {
                let known = Value::from_json(known);
                match value.compare(&known) {
                    Some(order) => order.is_ne() && order.is_lt() == (function == Function::Min),
                    None => {
                        row.unreadable();
                        rank(value) > rank(&known)
                    }
                }
            }
            _ => true,
        };
        if is_chosen && let Some(json) = stored(row, value) {
            *self = Self::Chosen(json, place);
        }
    }

    fn add_number(&mut self, value: &Value<'_>, row: &Row<'_>) {
        let (count, mut integers, mut doubles) =
            if let Self::Sum(count, integers, doubles) = *self { (count, integers, doubles) } else { (0, 0, None) };
        match value.number() {
            Some(Value::Integer(number)) => integers += i128::from(number),
            Some(Value::Double(number)) => {
                // This is Neumaier's summation.
                let (sum, error) = doubles.unwrap_or_default();
                let (large, small) = if sum.abs() >= number.abs() { (sum, number) } else { (number, sum) };
                doubles = Some((sum + number, error + (large - (sum + number) + small)));
            }
            _ => return drop(row.unreadable()),
        }
        *self = Self::Sum(count + 1, integers, doubles);
    }

    pub fn result(&self, function: Function) -> Value<'_> {
        match self {
            Self::Empty if function == Function::Count => Value::Integer(0),
            Self::Empty => Value::Null,
            Self::Count(count) => Value::Integer(*count),
            Self::Chosen(json, _) => Value::from_json(json),
            Self::Sum(count, integers, doubles) => {
                let sum = *integers as f64 + doubles.map_or(0.0, |(sum, error)| sum + error);
                match i64::try_from(*integers) {
                    _ if function == Function::Avg => Value::from_double(sum / *count as f64),
                    Ok(whole) if doubles.is_none() => Value::Integer(whole),
                    _ => Value::from_double(sum),
                }
            }
        }
    }

    /// Returns about the memory that it takes.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + if let Self::Chosen(json, _) = self { json.len().max(16) + 16 } else { 0 }
    }
}

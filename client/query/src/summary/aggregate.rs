//! The state of one aggregate in one row. Its result does not depend on the order in which the records are added,
//! except for the last digit of a sum of doubles.

use std::{cmp::Ordering, fmt::Write};

use compact_str::CompactString;
use serde::{Deserialize, Serialize};

use super::{
    Column,
    counters::{CounterId, Counters, LastReadings},
    quantiles::Quantiles,
};
use crate::{Row, Type, Value, row::Remark, short_number::ShortNumber};

/// The longest value of a group, and of `MIN`, `MAX`, `FIRST` and `LAST`. A longer one counts as unreadable.
const VALUE_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Function {
    Count,
    Sum,
    Avg,
    Min,
    Max,
    First,
    Last,
    /// The share, from 0 to 1.
    Quantile(f64),
    Increase,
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
            "MEDIAN" | "PERCENTILE" => Self::Quantile(0.5),
            "INCREASE" => Self::Increase,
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
    /// The JSON of a value. If it is a number, most others can be ruled out by its nearest double.
    Chosen(CompactString, Place, #[serde(skip, default = "unknown")] f64),
    Quantiles(Box<Quantiles>),
    Counters(Box<Counters>),
}

fn unknown() -> f64 {
    f64::NAN
}

/// Returns the number that an operand stands for. One in quotes counts, unless the query has made it text.
pub(super) fn number_of(operand: &Value<'_>, column: &Column, row: &Row<'_>) -> Option<Value<'static>> {
    operand.number().or_else(|| {
        let number = operand.unquoted().filter(|_| column.operand.result != Type::Text)?.number();
        number.inspect(|_| row.remark(Remark::Unquoted))
    })
}

#[inline]
pub(super) fn needs_no_escape(text: &[u8]) -> bool {
    text.iter().all(|byte| *byte >= b' ' && *byte != b'"' && *byte != b'\\')
}

/// Appends the JSON of a value, unless that is too long to keep.
#[inline]
pub(super) fn store(out: &mut impl Write, row: &Row<'_>, value: &Value<'_>) -> Option<()> {
    match value {
        Value::Digits(digits) if digits.len() <= VALUE_BYTES_MAX => out.write_str(digits).ok(),
        Value::Text(text) if text.len() + 2 <= VALUE_BYTES_MAX && needs_no_escape(text.as_bytes()) => {
            out.write_char('"').ok()?;
            out.write_str(text).ok()?;
            out.write_char('"').ok()
        }
        _ => store_any(out, row, value),
    }
}

#[inline(never)]
fn store_any(out: &mut impl Write, row: &Row<'_>, value: &Value<'_>) -> Option<()> {
    let mut json = Vec::new();
    value.write_json(&mut json);
    if json.len() > VALUE_BYTES_MAX {
        row.unreadable();
        return None;
    }
    out.write_str(str::from_utf8(&json).ok()?).ok()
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
    /// Adds a number in the usual cases, in which that takes no memory. Returns false in all others.
    #[inline]
    pub fn add_in_place(&mut self, function: Function, number: ShortNumber) -> bool {
        match (function, &mut *self) {
            (_, Self::Count(count)) => *count += 1,
            (_, Self::Sum(..)) => self.add_to_sum(&number.value()),
            (Function::Min, Self::Chosen(.., known)) => return number.double > *known,
            (Function::Max, Self::Chosen(.., known)) => return number.double < *known,
            _ => return false,
        }
        true
    }

    /// Adds a short number to `MIN`, `MAX`, `FIRST` or `LAST`, unless that could change the memory or need a note. Adding it
    /// again later changes nothing.
    #[inline]
    pub fn offer(&mut self, function: Function, number: ShortNumber, digits: &[u8], place: Place) -> Option<()> {
        let Self::Chosen(json, known_place, known) = self else { return None };
        let double = match function {
            Function::Min if number.double > *known => return Some(()),
            Function::Max if number.double < *known => return Some(()),
            Function::First if place >= *known_place => return Some(()),
            Function::Last if place < *known_place => return Some(()),
            Function::First | Function::Last if !json.is_heap_allocated() => unknown(),
            // A longer number can differ from another with the same double.
            _ if known.is_nan() || json.len() > f64::DIGITS as usize => return None,
            _ if number.double == *known => return Some(()),
            _ => number.double,
        };
        *self = Self::Chosen(CompactString::from_utf8(digits).ok()?, place, double);
        Some(())
    }

    /// Adds a short number to `COUNT`, `SUM` or `AVG`.
    #[inline]
    pub fn total(&mut self, function: Function, number: ShortNumber) {
        if let Self::Empty = self {
            *self = if function == Function::Count { Self::Count(0) } else { Self::Sum(0, 0, None) };
        }
        self.add_in_place(function, number);
    }

    /// Adds a value that is not null to anything but a counter.
    pub fn add(&mut self, column: &Column, operand: &Value<'_>, row: &Row<'_>, time_ms: i64) {
        let place = (time_ms, row.partition, row.record.offset);
        match (column.function, &mut *self) {
            (Function::Count, Self::Count(count)) => *count += 1,
            (Function::Count, _) => *self = Self::Count(1),
            (Function::Sum | Function::Avg, _) => self.add_number(number_of(operand, column, row).as_ref(), row),
            (Function::Quantile(_), _) => self.add_to_quantiles(number_of(operand, column, row).as_ref(), row),
            (Function::First, Self::Chosen(_, known, _)) if place >= *known => {}
            (Function::Last, Self::Chosen(_, known, _)) if place < *known => {}
            (Function::Min | Function::Max, known) => {
                let double = number_of(operand, column, row).and_then(|number| number.double()).unwrap_or(unknown());
                let wanted = if column.function == Function::Min { Ordering::Less } else { Ordering::Greater };
                let order = if let Self::Chosen(.., known) = known { double.partial_cmp(known) } else { None };
                let unquoted = operand.unquoted().filter(|_| !double.is_nan());
                let value = unquoted.as_ref().unwrap_or(operand);
                // Different numbers can have the same nearest double.
                let order = order.filter(|order| order.is_ne() && !matches!(value, Value::Time(_)));
                if order.map_or_else(|| self.is_outdone_by(value, wanted, row), |order| order == wanted) {
                    self.choose(value, place, double, row);
                }
            }
            _ => self.choose(operand, place, unknown(), row),
        }
    }

    fn is_outdone_by(&self, value: &Value<'_>, wanted: Ordering, row: &Row<'_>) -> bool {
        if rank(value).is_none() {
            row.unreadable();
            return false;
        }
        let Self::Chosen(known, ..) = self else { return true };
        let known = Value::from_json(known);
        let Some(order) = value.compare(&known) else {
            row.unreadable();
            return rank(value) > rank(&known);
        };
        if value.is_misordered(&known, order) {
            row.remark(Remark::OrderedAsText);
        }
        order == wanted
    }

    fn choose(&mut self, value: &Value<'_>, place: Place, double: f64, row: &Row<'_>) {
        let mut json = CompactString::default();
        if store(&mut json, row, value).is_some() {
            *self = Self::Chosen(json, place, if matches!(value, Value::Time(_)) { unknown() } else { double });
        }
    }

    fn add_number(&mut self, number: Option<&Value<'_>>, row: &Row<'_>) {
        let Some(number) = number else { return drop(row.unreadable()) };
        if !matches!(self, Self::Sum(..)) {
            *self = Self::Sum(0, 0, None);
        }
        self.add_to_sum(number);
    }

    #[inline(always)]
    fn add_to_sum(&mut self, number: &Value<'_>) {
        let Self::Sum(count, integers, doubles) = self else { return };
        *count += 1;
        match *number {
            Value::Integer(number) => *integers += i128::from(number),
            Value::Double(number) => {
                // This is Neumaier's summation.
                let (sum, error) = doubles.unwrap_or_default();
                let (large, small) = if sum.abs() >= number.abs() { (sum, number) } else { (number, sum) };
                *doubles = Some((sum + number, error + (large - (sum + number) + small)));
            }
            _ => {}
        }
    }

    fn add_to_quantiles(&mut self, number: Option<&Value<'_>>, row: &Row<'_>) {
        let Some(number) = number.and_then(Value::double) else { return drop(row.unreadable()) };
        if !matches!(self, Self::Quantiles(_)) {
            *self = Self::Quantiles(Box::new(Quantiles::new()));
        }
        if let Self::Quantiles(all) = self
            && !all.add(number)
        {
            row.unreadable();
        }
    }

    /// Returns the readings of `INCREASE`.
    pub fn counters(&mut self) -> Option<&mut Counters> {
        if matches!(self, Self::Empty) {
            *self = Self::Counters(Box::default());
        }
        if let Self::Counters(counters) = self { Some(counters) } else { None }
    }

    pub fn times_of_counters(&self) -> impl Iterator<Item = (CounterId, [i64; 2])> {
        (if let Self::Counters(counters) = self { Some(counters.times()) } else { None }).into_iter().flatten()
    }

    pub fn result(&self, function: Function, last: &mut LastReadings) -> Value<'_> {
        match self {
            Self::Empty if function == Function::Count => Value::Integer(0),
            Self::Empty => Value::Null,
            Self::Count(count) => Value::Integer(*count),
            Self::Chosen(json, ..) => Value::from_json(json),
            Self::Quantiles(all) => {
                Value::from_double(all.at(if let Function::Quantile(share) = function { share } else { 0.5 }))
            }
            Self::Counters(counters) => last.finish(counters).map_or(Value::Null, Value::from_double),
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
    #[inline]
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Chosen(json, ..) if json.is_heap_allocated() => json.len() + 32,
                Self::Quantiles(all) => all.bytes(),
                Self::Counters(counters) => counters.bytes(),
                _ => 0,
            }
    }
}

//! Computes an expression for a record, with SQL's three truth values. Types that do not fit give NULL, and the row
//! remembers that.

use std::{borrow::Cow, cmp::Ordering};

use jiff::tz::TimeZone;

use super::{Arithmetic, Expression, Field, Type, expression::Operator};
use crate::{Row, Value, row::Remark, short_number::ShortNumber, time::Written};

impl Expression {
    #[inline]
    pub(crate) fn evaluate<'a>(&'a self, row: &Row<'a>) -> Value<'a> {
        match &self.operator {
            Operator::Literal(Value::Integer(number)) => Value::Integer(*number),
            Operator::Path(field, steps, number) => row.path(*field, steps, *number),
            Operator::Field(Field::Key) => row.key(),
            _ => self.compute(row),
        }
    }

    /// Returns what [`Self::evaluate`] would, if that is a short number that needs no computing.
    #[inline]
    pub(crate) fn short_number(&self, row: &Row<'_>) -> Option<ShortNumber> {
        match &self.operator {
            Operator::Literal(value) => ShortNumber::of(value),
            Operator::Path(field, steps, number) => row.short_number(*field, steps, *number),
            _ => None,
        }
    }

    /// Returns the milliseconds of an expression whose type is a time.
    #[inline]
    pub(crate) fn time_ms<'a>(&'a self, row: &Row<'a>) -> Option<i64> {
        let Operator::Cast(Type::Time) = self.operator else {
            return Some(self.evaluate(row).nanoseconds()?.div_euclid(1_000_000) as i64);
        };
        if let Some(ms) = self.operands[0].short_number(row).and_then(ShortNumber::recent_time_ms) {
            return Some(ms);
        }
        let value = self.operands[0].evaluate(row);
        let ms = if value.is_null() { return None } else { value.time_ms() };
        if ms.is_none() {
            row.unreadable();
        }
        ms
    }

    fn compute<'a>(&'a self, row: &Row<'a>) -> Value<'a> {
        let operand = |index: usize| self.operands[index].evaluate(row);
        let truth = |truth: Option<bool>| truth.map_or(Value::Null, Value::Boolean);
        match &self.operator {
            Operator::Literal(Value::Text(text)) => Value::Text(Cow::Borrowed(text)),
            Operator::Literal(value) => value.clone(),
            Operator::Field(field) => row.field(*field),
            Operator::Path(field, steps, number) => row.path(*field, steps, *number),
            Operator::Element(array, steps, number) => row.element(*array, steps, *number),
            Operator::Metric(name, number) => row.metric(name, *number),
            Operator::MqttLevel(number) => row.mqtt_level(*number),
            Operator::Result(number) => row.results.get(*number).cloned().unwrap_or(Value::Null),
            Operator::And => truth(all(self.operands.iter().map(|operand| operand.test(row)))),
            Operator::Or => truth(any(self.operands.iter().map(|operand| operand.test(row)))),
            Operator::Not => truth(self.operands[0].test(row).map(|truth| !truth)),
            Operator::IsNull if matches!(self.operands[0].operator, Operator::Field(Field::Value)) => {
                Value::Boolean(operand(0) == Value::Null)
            }
            // The value that a tombstone deletes may have had the field.
            Operator::IsNull | Operator::Coalesce | Operator::Case | Operator::CaseOf
                if self.uses_value && row.has_unknown_value =>
            {
                Value::Null
            }
            Operator::Case | Operator::CaseOf => {
                let (subject, last) =
                    (matches!(self.operator, Operator::CaseOf).then(|| operand(0)), self.operands.len() - 1);
                let holds = |index: &usize| match &subject {
                    Some(subject) => compare(row, subject, &operand(*index)) == Some(Ordering::Equal),
                    None => self.operands[*index].test(row) == Some(true),
                };
                operand((usize::from(subject.is_some())..last).step_by(2).find(holds).map_or(last, |index| index + 1))
            }
            Operator::IsNull => Value::Boolean(operand(0) == Value::Null),
            Operator::Coalesce => {
                (0..self.operands.len()).map(operand).find(|value| *value != Value::Null).unwrap_or(Value::Null)
            }
            Operator::Compare(_) => truth(self.test(row)),
            Operator::In => {
                let left = operand(0);
                truth(any(
                    (1..self.operands.len()).map(|index| compare(row, &left, &operand(index)).map(Ordering::is_eq))
                ))
            }
            Operator::Between => {
                let value = operand(0);
                let low = holds(row, &value, &operand(1), Ordering::is_ge);
                truth(all([low, holds(row, &value, &operand(2), Ordering::is_le)].into_iter()))
            }
            operator => {
                let (first, second) =
                    (operand(0), if self.operands.len() > 1 { operand(1) } else { Value::Integer(0) });
                if first == Value::Null || second == Value::Null {
                    return Value::Null;
                }
                match operator {
                    Operator::ToLocalTimestamp(zone) => local_time(&first, &second, zone, row),
                    Operator::Arithmetic(_) | Operator::Abs | Operator::Floor | Operator::Round
                        if matches!((&first, &second), (Value::Text(_), _) | (_, Value::Text(_))) =>
                    {
                        with_unquoted(row, [&first, &second], |first, second| apply(operator, first, second))
                    }
                    _ => apply(operator, first, &second),
                }
                .unwrap_or_else(|| row.unreadable())
            }
        }
    }

    /// Returns `None` for NULL.
    pub(crate) fn test<'a>(&'a self, row: &Row<'a>) -> Option<bool> {
        if let (Operator::Compare(test), [one, other]) = (&self.operator, &self.operands[..]) {
            if let Some(limit) = other.short_number(row)
                && let Some(number) = one.short_number(row)
            {
                return number.double.partial_cmp(&limit.double).map(test);
            }
            return holds(row, &one.evaluate(row), &other.evaluate(row), *test);
        }
        match self.evaluate(row) {
            Value::Boolean(truth) => return Some(truth),
            Value::Null => {}
            _ => drop(row.unreadable()),
        }
        None
    }
}

fn holds(row: &Row<'_>, one: &Value<'_>, other: &Value<'_>, test: fn(Ordering) -> bool) -> Option<bool> {
    let order = compare(row, one, other)?;
    if matches!(one, Value::Text(_))
        && test(Ordering::Less) != test(Ordering::Greater)
        && one.is_misordered(other, order)
    {
        row.remark(Remark::OrderedAsText);
    }
    Some(test(order))
}

/// Reads a text without an offset in a zone, and anything else as usual.
fn local_time(value: &Value<'_>, spelling: &Value<'_>, zone: &TimeZone, row: &Row<'_>) -> Option<Value<'static>> {
    const HALF_HOUR_MS: u64 = 1_800_000;
    let spelling = if let Value::Text(spelling) = spelling { spelling } else { "" };
    let written = match value {
        _ if spelling.contains('%') => Written::with_format(spelling, &value.clone().into_text())?,
        Value::Text(text) if value.unquoted().is_none() => Written::parse(text)?,
        _ => return value.to_time(spelling),
    };
    let time = written.in_zone(zone, row.record.timestamp_ms);
    if written.is_ambiguous_in(zone) && time.milliseconds().abs_diff(row.record.timestamp_ms) >= HALF_HOUR_MS {
        row.remark(Remark::Ambiguous);
    }
    Value::from_nanoseconds(time.nanoseconds())
}

fn compare(row: &Row<'_>, one: &Value<'_>, other: &Value<'_>) -> Option<Ordering> {
    if one.is_null() || other.is_null() {
        return None;
    }
    let order = one.compare(other).or_else(|| with_unquoted(row, [one, other], |one, other| one.compare(other)));
    if order.is_none() {
        row.unreadable();
    }
    order
}

/// Tries again what has failed, if a device has put one of the numbers in quotes.
#[cold]
fn with_unquoted<T>(
    row: &Row<'_>,
    values: [&Value<'_>; 2],
    attempt: impl FnOnce(Value<'static>, &Value<'_>) -> Option<T>,
) -> Option<T> {
    let [one, other] = values.map(|value| match value {
        Value::Time(_) => None,
        _ => value.number().or_else(|| value.unquoted()?.number()),
    });
    let result = attempt(one?, &other?)?;
    row.note_unquoted();
    Some(result)
}

pub(super) fn any(truths: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let mut result = Some(false);
    for truth in truths {
        match truth {
            Some(true) => return Some(true),
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

pub(super) fn all(truths: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    any(truths.map(|truth| truth.map(|truth| !truth))).map(|truth| !truth)
}

/// Applies an operator to values that are not null.
fn apply<'a>(operator: &Operator, first: Value<'a>, second: &Value<'_>) -> Option<Value<'a>> {
    Some(match (operator, first) {
        (Operator::Arithmetic(operator), first) => first.compute(*operator, second)?,
        (Operator::Cast(to), first) => first.cast(*to)?,
        (Operator::ToTimestamp, first) => {
            first.to_time(if let Value::Text(spelling) = second { spelling } else { "" })?
        }
        (Operator::Like(pattern, _), Value::Text(text) | Value::Json(text)) => Value::Boolean(pattern.is_match(&text)),
        (Operator::Like(pattern, _), Value::Digits(digits)) => Value::Boolean(pattern.is_match(digits)),
        (Operator::Plain, first) => Value::Text(first.into_plain_text()),
        (Operator::Lower, Value::Text(text) | Value::Json(text)) => Value::Text(text.to_lowercase().into()),
        (Operator::Upper, Value::Text(text) | Value::Json(text)) => Value::Text(text.to_uppercase().into()),
        (Operator::Abs, first) if first.double()? < 0.0 => {
            Value::Integer(0).compute(Arithmetic::Subtract, &first.number()?)?
        }
        (Operator::Abs, first) => first.number()?,
        (Operator::Floor | Operator::Round, first) => {
            let digits = second.integer()?.clamp(-308, 308) as i32;
            match first.number()? {
                Value::Integer(whole) if digits >= 0 => Value::Integer(whole),
                number if matches!(operator, Operator::Floor) => Value::Double(number.double()?.floor()),
                number => Value::from_double(round(number.double()?, digits)),
            }
        }
        _ => return None,
    })
}

/// Rounds halves away from zero.
fn round(number: f64, digits: i32) -> f64 {
    let scale = 10_f64.powi(digits.abs());
    let rounded = if digits < 0 { (number / scale).round() * scale } else { (number * scale).round() / scale };
    if rounded.is_finite() { rounded } else { number }
}

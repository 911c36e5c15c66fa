//! Finds comparisons that are valid, but can hardly have been meant as they are written.

use super::{Expression, Operator, Type, Value};
use crate::{position::time_in_digits, value::is_date};

/// Returns a sentence if a date in a comparison lacks its quotes.
pub(super) fn about(operator: &Operator, operands: &[Expression], text: &str) -> Option<String> {
    if !matches!(operator, Operator::Compare(_) | Operator::Between | Operator::In) {
        return None;
    }
    let has_time = operands.iter().any(|operand| operand.result == Type::Time);
    operands.iter().find_map(|operand| {
        let written = text.get(operand.at.clone())?;
        let meaning = match operand.operator {
            Operator::Arithmetic(_) if operand.is_constant() && is_date(written.as_bytes()) => "a subtraction",
            Operator::Literal(Value::Integer(number @ 0..100_000_000))
                if has_time && (time_in_digits(number, None).is_some() || (1990..2100).contains(&number)) =>
            {
                "a number of milliseconds since 1970"
            }
            _ => return None,
        };
        Some(format!("{written} is {meaning}; a date is written in quotes, as in '2026-11-23'"))
    })
}

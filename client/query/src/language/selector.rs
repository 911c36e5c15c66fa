//! JMS selectors. They share the grammar of conditions, but a name is a property, numbers are written as in Java, a
//! comparison of unlike types is false, and no text is read as a time.

use std::cmp::Ordering;

use super::{
    Arithmetic, Expression, Names, Parser, QueryError, Step,
    evaluate::{all, any},
    expression::Operator,
};
use crate::Value;

/// A condition on the properties of a message.
#[derive(Debug, Clone)]
pub struct Selector(Expression);

type Properties<'p, 'a> = &'p dyn Fn(&str) -> Value<'a>;

impl Selector {
    /// Reads a selector.
    ///
    /// # Errors
    /// The text is not a condition, or is too long or too deep.
    pub fn parse(text: &str) -> Result<Self, QueryError> {
        let parsed = Parser::condition(text, &mut Names { is_selector: true, ..Names::default() });
        parsed.map(Self).map_err(|error| QueryError { clause: "the selector", ..error })
    }

    /// Whether the condition is true. `properties` returns null for a missing one.
    pub fn matches(&self, properties: Properties<'_, '_>) -> bool {
        evaluate(&self.0, properties) == Value::Boolean(true)
    }
}

/// Rewrites a literal of Java, which may be hexadecimal or octal, or end with its type.
pub(super) fn decimal(literal: &str) -> String {
    let text = literal.to_ascii_lowercase();
    let (sign, text) = text.split_at(usize::from(text.starts_with(['+', '-'])));
    let whole = text.strip_suffix('l').unwrap_or(text);
    let in_radix =
        |prefix, radix| u64::from_str_radix(whole.strip_prefix(prefix)?, radix).ok().map(|number| number.to_string());
    let float = || text.strip_suffix('f')?.parse::<f32>().ok().map(|number| format!("{:e}", f64::from(number)));
    sign.to_owned()
        + in_radix("0x", 16)
            .or(in_radix("0", 8))
            .or_else(float)
            .as_deref()
            .unwrap_or(whole.strip_suffix('d').unwrap_or(whole))
}

fn compare(one: &Value<'_>, other: &Value<'_>, holds: fn(Ordering) -> bool) -> Option<bool> {
    let order = match (one, other) {
        (Value::Null, _) | (_, Value::Null) => return None,
        (Value::Text(one), Value::Text(other)) => Some(one.cmp(other)),
        (Value::Boolean(one), Value::Boolean(other)) => Some(one.cmp(other)),
        (Value::Integer(one), Value::Integer(other)) => Some(one.cmp(other)),
        _ => one.double().zip(other.double()).and_then(|(one, other)| one.partial_cmp(&other)),
    };
    // As in Artemis, unlike values are unequal and nothing else.
    Some(order.map_or(holds(Ordering::Less) && holds(Ordering::Greater), holds))
}

fn evaluate<'e, 'a: 'e>(expression: &'e Expression, properties: Properties<'_, 'a>) -> Value<'e> {
    let operand = |index: usize| evaluate(&expression.operands[index], properties);
    let operands = || (0..expression.operands.len()).map(operand);
    let truth = |value: Value<'_>| (value != Value::Null).then_some(value == Value::Boolean(true));
    let result = match &expression.operator {
        Operator::Literal(Value::Text(text)) => return Value::Text((&**text).into()),
        Operator::Literal(value) => return value.clone(),
        Operator::Path(_, steps, _) => {
            return if let [Step::Member(name)] = &steps[..] { properties(name) } else { Value::Null };
        }
        Operator::Arithmetic(Arithmetic::Divide) => {
            return operand(0)
                .double()
                .zip(operand(1).double())
                .map_or(Value::Null, |(one, other)| Value::Double(one / other));
        }
        Operator::Arithmetic(operator) => return operand(0).compute(*operator, &operand(1)).unwrap_or(Value::Null),
        Operator::And => all(operands().map(truth)),
        Operator::Or => any(operands().map(truth)),
        Operator::Not => truth(operand(0)).map(|truth| !truth),
        Operator::IsNull => Some(operand(0) == Value::Null),
        Operator::Compare(holds) => compare(&operand(0), &operand(1), *holds),
        Operator::In => Some(operand(0)).and_then(|own| {
            any((1..expression.operands.len()).map(|index| compare(&own, &operand(index), Ordering::is_eq)))
        }),
        Operator::Between => Some(operand(0)).and_then(|own| {
            all([compare(&own, &operand(1), Ordering::is_ge), compare(&own, &operand(2), Ordering::is_le)].into_iter())
        }),
        Operator::Like(pattern, _) => match operand(0) {
            Value::Null => None,
            other => Some(matches!(other, Value::Text(text) if pattern.is_match(&text))),
        },
        _ => None,
    };
    result.map_or(Value::Null, Value::Boolean)
}

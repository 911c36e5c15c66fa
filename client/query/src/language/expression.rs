//! The tree of an expression. Its constructor checks the types that are known without a record.

use std::{cmp::Ordering, ops::Range};

use jiff::tz::TimeZone;
use regex::Regex;

use super::error::{Mistake, mistake};
use crate::{Value, summary::Function, time};

/// The deepest nesting of parentheses and operators. A chain of `AND` or `OR`, and the list of `IN`, count as one level.
pub const NESTING_MAX: usize = 64;

/// What is known of the values of an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Type {
    /// The record decides.
    Any,
    /// `TRUE` or `FALSE`.
    Boolean,
    /// An integer of 64 bits.
    Integer,
    /// A double.
    Double,
    /// An integer or a double.
    Number,
    /// Text.
    Text,
    /// A time.
    Time,
}

impl Type {
    fn is_numeric(self) -> bool {
        matches!(self, Self::Integer | Self::Double | Self::Number | Self::Time)
    }

    fn fits(self, other: Self) -> bool {
        self == other || self == Self::Any || other == Self::Any || self.is_numeric() && other.is_numeric()
    }

    fn name(self) -> &'static str {
        match self {
            Self::Boolean => "a condition",
            Self::Text => "text",
            Self::Time => "a time",
            _ => "a number",
        }
    }
}

/// A part of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Field {
    Topic,
    Partition,
    Offset,
    Timestamp,
    /// The time that the topic's settings name, and otherwise the timestamp.
    Time,
    Key,
    Value,
    Headers,
}

/// One step into JSON.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Member(String),
    Element(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Arithmetic {
    /// Whether the result is a time, given whether each operand is one.
    pub(crate) fn gives_time(self, left: bool, right: bool) -> bool {
        self == Self::Add && left != right || self == Self::Subtract && left && !right
    }
}

#[derive(Debug, Clone)]
pub(super) enum Operator {
    Literal(Value<'static>),
    Field(Field),
    /// A place within a field, and its number among the paths of the query.
    Path(Field, Vec<Step>, usize),
    /// A place within the current element of the array with the first number.
    Element(usize, Vec<Step>, usize),
    /// A function of many records. `grouping` replaces it by its `Result`.
    Aggregate(Function),
    /// One of the results of a summary's row.
    Result(usize),
    /// Each condition precedes its value, and the value of `ELSE` is last.
    Case,
    /// The same with a first operand, which is compared with each `WHEN`.
    CaseOf,
    Arithmetic(Arithmetic),
    Compare(fn(Ordering) -> bool),
    And,
    Or,
    Not,
    IsNull,
    /// The first operand is compared with the others.
    In,
    Between,
    /// The pattern, and its text before the first special character.
    Like(Regex, String),
    Cast(Type),
    /// Reads a time in the unit or the format that the second operand names.
    ToTimestamp,
    /// The same for a device that writes the local time of a zone.
    ToLocalTimestamp(TimeZone),
    /// The value of a Sparkplug metric or a SenML entry, and its number among the paths of the query.
    Metric(String, usize),
    /// A level of the MQTT topic, from 1, or from -1 for the last.
    MqttLevel(i64),
    Coalesce,
    Plain,
    Lower,
    Upper,
    Abs,
    Round,
    Floor,
}

#[derive(Debug, Clone)]
pub(crate) struct Expression {
    pub(super) operator: Operator,
    pub(super) operands: Vec<Expression>,
    pub(crate) result: Type,
    /// Its bytes in the text.
    pub(super) at: Range<usize>,
    /// Whether it reads the record's value.
    pub(super) uses_value: bool,
    height: usize,
}

impl Expression {
    /// `zone` is that of the dates in the text.
    pub(super) fn new(
        operator: Operator,
        mut operands: Vec<Self>,
        at: Range<usize>,
        zone: Option<&TimeZone>,
    ) -> Result<Self, Mistake> {
        let height = operands.iter().map(|operand| operand.height + 1).max().unwrap_or(0);
        if height > NESTING_MAX {
            return Err(too_deep(&at));
        }
        let result = check(&operator, &mut operands, zone)?;
        let uses_value = matches!(
            operator,
            Operator::Field(Field::Value)
                | Operator::Path(Field::Value, ..)
                | Operator::Element(..)
                | Operator::Metric(..)
        ) || operands.iter().any(|operand| operand.uses_value);
        Ok(Self { operator, operands, result, at, uses_value, height })
    }

    /// Creates an expression that has no text.
    pub(super) fn leaf(operator: Operator, result: Type) -> Self {
        Self { operator, operands: Vec::new(), result, at: 0..0, uses_value: false, height: 0 }
    }

    pub(crate) fn is_literal(&self) -> bool {
        matches!(self.operator, Operator::Literal(_))
    }

    pub(crate) fn is_topic(&self) -> bool {
        matches!(self.operator, Operator::Field(Field::Topic))
    }

    /// Whether it reads nothing of a record.
    pub(crate) fn is_constant(&self) -> bool {
        self.is_literal() || !self.operands.is_empty() && self.operands.iter().all(Self::is_constant)
    }

    pub(crate) fn uses_key_or_headers(&self) -> bool {
        let is_own = |field| matches!(field, Field::Key | Field::Headers);
        matches!(self.operator, Operator::Field(field) | Operator::Path(field, ..) if is_own(field))
            || matches!(self.operator, Operator::MqttLevel(_))
            || self.operands.iter().any(Self::uses_key_or_headers)
    }

    /// Whether it reads nothing but the value, the headers and the timestamp, which every copy of a record has unchanged.
    pub(crate) fn uses_only_content(&self) -> bool {
        let is_own = match self.operator {
            Operator::Field(field) | Operator::Path(field, ..) => {
                matches!(field, Field::Value | Field::Headers | Field::Timestamp)
            }
            Operator::MqttLevel(_) => false,
            _ => true,
        };
        is_own && self.operands.iter().all(Self::uses_only_content)
    }

    /// Whether it reads something of a Sparkplug message that may depend on its birth.
    pub(crate) fn needs_birth(&self) -> bool {
        let is_own = match &self.operator {
            Operator::Path(Field::Value, steps, _) | Operator::Element(_, steps, _) => {
                !matches!(steps.last(), Some(Step::Member(name)) if name == "timestamp")
            }
            Operator::Metric(..) | Operator::Field(Field::Value) => true,
            _ => false,
        };
        is_own || self.operands.iter().any(Self::needs_birth)
    }

    /// Whether both are the same place in a record.
    pub(crate) fn is_same_path(&self, other: &Self) -> bool {
        matches!((&self.operator, &other.operator), (Operator::Path(.., one), Operator::Path(.., two)) if one == two)
    }

    pub(crate) fn is_field(&self, names: &[String]) -> bool {
        let is_named = |(step, name): (&Step, &String)| matches!(step, Step::Member(own) if own == name);
        match &self.operator {
            Operator::Field(Field::Value) => names.is_empty(),
            Operator::Path(Field::Value, steps, _) => {
                steps.len() == names.len() && steps.iter().zip(names).all(is_named)
            }
            _ => false,
        }
    }

    /// Fails unless the expression can have this type.
    pub(super) fn require(&self, wanted: Type) -> Result<(), Mistake> {
        if self.result.fits(wanted) {
            return Ok(());
        }
        let advice = match wanted {
            Type::Boolean => "compare it with something",
            Type::Text => "write text in single quotes, or use CAST(… AS TEXT)",
            Type::Time => "use CAST(… AS TIMESTAMP)",
            _ => "write numbers without quotes, or use CAST(… AS DOUBLE)",
        };
        mistake(&self.at, format!("this is {}, but {} is needed here; {advice}", self.result.name(), wanted.name()))
    }

    /// Turns quoted text into a time.
    fn read_as_time(&mut self, zone: Option<&TimeZone>) -> Result<(), Mistake> {
        if let Operator::Literal(Value::Text(text)) = &self.operator {
            let time = time::exact_date(text, zone).or_else(|cause| mistake(&self.at, cause))?;
            let Some(time) = Value::from_nanoseconds(time) else {
                return mistake(&self.at, "this time lies outside the years 0 to 9999");
            };
            (self.operator, self.result) = (Operator::Literal(time), Type::Time);
        }
        Ok(())
    }
}

pub(super) fn too_deep(at: &Range<usize>) -> Mistake {
    Mistake(at.clone(), format!("the expression is nested more than {NESTING_MAX} levels deep"))
}

/// Checks that the operands can have the same type, and returns it if all that are not NULL do.
fn common<'a>(
    operands: impl IntoIterator<Item = &'a mut Expression>,
    zone: Option<&TimeZone>,
) -> Result<Type, Mistake> {
    let mut operands: Vec<_> = operands.into_iter().collect();
    if operands.iter().any(|operand| operand.result == Type::Time) {
        operands.iter_mut().try_for_each(|operand| operand.read_as_time(zone))?;
    }
    let known = operands.iter().map(|operand| operand.result).find(|result| *result != Type::Any).unwrap_or(Type::Any);
    operands.iter().try_for_each(|operand| operand.require(known))?;
    operands.retain(|operand| !matches!(operand.operator, Operator::Literal(Value::Null)));
    Ok(if operands.iter().all(|operand| operand.result == known) { known } else { Type::Any })
}

fn check_case(has_subject: bool, operands: &mut [Expression], zone: Option<&TimeZone>) -> Result<Type, Mistake> {
    let (first, last, mut tests, mut values) = (usize::from(has_subject), operands.len() - 1, Vec::new(), Vec::new());
    for (index, operand) in operands.iter_mut().enumerate() {
        let is_test = index == 0 || index < last && index % 2 == first;
        if is_test { &mut tests } else { &mut values }.push(operand);
    }
    match has_subject {
        true => common(tests, zone).map(drop)?,
        false => tests.iter().try_for_each(|test| test.require(Type::Boolean))?,
    }
    common(values, zone)
}

/// Checks the operands, and returns the type of the result.
fn check(operator: &Operator, operands: &mut [Expression], zone: Option<&TimeZone>) -> Result<Type, Mistake> {
    let all = |operands: &[Expression], wanted| operands.iter().try_for_each(|operand| operand.require(wanted));
    Ok(match operator {
        Operator::Literal(Value::Boolean(_)) | Operator::IsNull => Type::Boolean,
        Operator::Literal(Value::Integer(_)) | Operator::Field(Field::Partition | Field::Offset) => Type::Integer,
        Operator::Literal(Value::Double(_)) => Type::Double,
        Operator::Literal(Value::Text(_))
        | Operator::Field(Field::Topic | Field::Key)
        | Operator::Path(Field::Headers, ..)
        | Operator::MqttLevel(_) => Type::Text,
        Operator::Field(Field::Timestamp | Field::Time) => Type::Time,
        Operator::Literal(_)
        | Operator::Field(_)
        | Operator::Path(..)
        | Operator::Element(..)
        | Operator::Metric(..)
        | Operator::Result(_) => Type::Any,
        Operator::Aggregate(Function::Count) => Type::Integer,
        Operator::Aggregate(Function::Sum) if operands[0].result == Type::Integer => Type::Integer,
        Operator::Aggregate(Function::Sum) => all(operands, Type::Number).map(|()| Type::Number)?,
        Operator::Aggregate(Function::Avg | Function::Quantile(_) | Function::Increase) => {
            operands[0].require(Type::Number).map(|()| Type::Double)?
        }
        Operator::Aggregate(_) => operands[0].result,
        Operator::Case | Operator::CaseOf => check_case(matches!(operator, Operator::CaseOf), operands, zone)?,
        Operator::Cast(to) => *to,
        Operator::ToTimestamp | Operator::ToLocalTimestamp(_) => {
            match operands.get(1).map(|spelling| (&spelling.operator, &spelling.at)) {
                Some((Operator::Literal(Value::Text(text)), _))
                    if text.contains('%') || time::Unit::named(text).is_some() =>
                {
                    Type::Time
                }
                Some((_, at)) => {
                    return mistake(
                        at,
                        format!(
                            "write {} in single quotes, a format such as '%d/%m/%Y', or a zone such as 'Europe/Berlin'",
                            time::Unit::NAMES
                        ),
                    );
                }
                None => Type::Time,
            }
        }
        Operator::And | Operator::Or | Operator::Not => all(operands, Type::Boolean).map(|()| Type::Boolean)?,
        Operator::Like(..) => all(operands, Type::Text).map(|()| Type::Boolean)?,
        Operator::Plain => Type::Text,
        Operator::Lower | Operator::Upper => all(operands, Type::Text).map(|()| Type::Text)?,
        Operator::Abs | Operator::Round | Operator::Floor => all(operands, Type::Number).map(|()| Type::Number)?,
        Operator::Compare(_) | Operator::In | Operator::Between => common(operands, zone).map(|_| Type::Boolean)?,
        Operator::Coalesce => common(operands, zone)?,
        Operator::Arithmetic(operator) => {
            all(operands, Type::Number)?;
            match [operands[0].result, operands[1].result] {
                _ if *operator == Arithmetic::Divide => Type::Double,
                [left, right] if operator.gives_time(left == Type::Time, right == Type::Time) => Type::Time,
                [Type::Integer | Type::Time, Type::Integer | Type::Time] => Type::Integer,
                _ => Type::Number,
            }
        }
    })
}

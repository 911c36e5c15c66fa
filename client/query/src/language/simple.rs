//! Recognises the expressions that a shortcut can evaluate.

use std::cmp::Ordering;

use super::{Expression, Field, Names, Step, Type, expression::Operator};
use crate::{Value, short_number::ShortNumber, value::is_date};

/// A member of the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NamedMember {
    /// Its number in [`Names::members`].
    pub number: usize,
    /// The bit of its path in [`Names::paths`].
    pub path_bit: u64,
}

/// An expression without operators.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Simple {
    Number(ShortNumber),
    Member(NamedMember),
    Key,
    Topic,
}

#[derive(Debug, Clone)]
pub(crate) enum Comparison {
    OfNumbers([Simple; 2], fn(Ordering) -> bool),
    /// Its result is the truth value if the operand is one of the texts, and the opposite otherwise.
    OfTexts(Simple, Vec<String>, bool),
}

impl Expression {
    pub(crate) fn simple(&self, names: &Names) -> Option<Simple> {
        match &self.operator {
            Operator::Literal(value) => ShortNumber::of(value).map(Simple::Number),
            Operator::Field(Field::Key) => Some(Simple::Key),
            Operator::Field(Field::Topic) => Some(Simple::Topic),
            Operator::Path(Field::Value, steps, path) => {
                let [Step::Member(name)] = &steps[..] else { return None };
                let number = names.members.iter().position(|own| own == name)?;
                Some(Simple::Member(NamedMember { number, path_bit: 1_u64.unbounded_shl(*path as u32) }))
            }
            _ => None,
        }
    }

    /// Returns the member that this expression reads as a time.
    pub(crate) fn simple_time(&self, names: &Names) -> Option<NamedMember> {
        match (&self.operator, self.operands.first()?.simple(names)?) {
            (Operator::Cast(Type::Time), Simple::Member(member)) => Some(member),
            _ => None,
        }
    }

    /// Returns the comparisons that must all hold, if the condition has nothing else.
    pub(crate) fn comparisons(&self, names: &Names) -> Option<Vec<Comparison>> {
        let operand = |index: usize| {
            self.operands[index].simple(names).filter(|one| matches!(one, Simple::Number(_) | Simple::Member(_)))
        };
        let with = |index, holds| Some(Comparison::OfNumbers([operand(0)?, operand(index)?], holds));
        match self.operator {
            Operator::Compare(holds) if holds(Ordering::Less) == holds(Ordering::Greater) => {
                Some(vec![with(1, holds).or_else(|| self.with_texts(names, holds(Ordering::Equal)))?])
            }
            Operator::Compare(holds) => Some(vec![with(1, holds)?]),
            Operator::In => Some(vec![self.with_texts(names, true)?]),
            Operator::Between if matches!(operand(2)?, Simple::Number(_)) => {
                Some(vec![with(1, Ordering::is_ge)?, with(2, Ordering::is_le)?])
            }
            Operator::And => {
                Some(self.operands.iter().map(|one| one.comparisons(names)).collect::<Option<Vec<_>>>()?.concat())
            }
            _ => None,
        }
    }

    /// Dates are left out, because different spellings of one are equal.
    fn with_texts(&self, names: &Names, if_equal: bool) -> Option<Comparison> {
        let texts = self.operands[1..].iter().map(|operand| match &operand.operator {
            Operator::Literal(Value::Text(text)) if !is_date(text.as_bytes()) => Some(text.to_string()),
            _ => None,
        });
        Some(Comparison::OfTexts(self.operands[0].simple(names)?, texts.collect::<Option<_>>()?, if_equal))
    }
}

//! Parses the calls of functions, and `CASE`.

use super::{Field, Operator, Parsed, Parser, Type, Value, mistake};
use crate::summary::Function;

const TYPES: [(&[&str], Type); 5] = [
    (&["BIGINT", "INTEGER", "INT"], Type::Integer),
    (&["DOUBLE", "FLOAT", "REAL"], Type::Double),
    (&["TEXT", "VARCHAR", "STRING"], Type::Text),
    (&["BOOLEAN", "BOOL"], Type::Boolean),
    (&["TIMESTAMP"], Type::Time),
];
const FUNCTIONS: &str = "the functions are CAST, COALESCE, LOWER, UPPER, PLAIN, ABS, FLOOR, ROUND, TO_TIMESTAMP and UNNEST, and \
                         in summaries COUNT, SUM, MIN, MAX, AVG, FIRST and LAST";

impl Parser<'_> {
    pub(super) fn call(&mut self, name: &str) -> Parsed {
        let at = self.here();
        self.next += 1;
        let (operator, count_max) = match name.to_ascii_uppercase().as_str() {
            "CAST" => return self.cast(at.start),
            "UNNEST" => return self.unnest(at.start),
            "COALESCE" => (Operator::Coalesce, usize::MAX),
            "PLAIN" => (Operator::Plain, 1),
            "LOWER" => (Operator::Lower, 1),
            "UPPER" => (Operator::Upper, 1),
            "ABS" => (Operator::Abs, 1),
            "FLOOR" => (Operator::Floor, 1),
            "ROUND" => (Operator::Round, 2),
            "TO_TIMESTAMP" => (Operator::ToTimestamp, 2),
            other => {
                return match Function::named(other) {
                    Some(function) if self.allows_aggregate => self.aggregate(at.start, function),
                    Some(_) => mistake(&at, format!("{other} belongs in select, and not within another such function")),
                    None => mistake(&at, FUNCTIONS),
                };
            }
        };
        let operands = self.list()?;
        match operands.get(count_max) {
            Some(surplus) => mistake(&surplus.at, format!("{name} has too many arguments")),
            None => self.build(at.start, operator, operands),
        }
    }

    pub(super) fn case(&mut self) -> Parsed {
        let start = self.here().start;
        self.next += 1;
        let (operator, mut operands) =
            if self.is_next("WHEN") { (Operator::Case, vec![]) } else { (Operator::CaseOf, vec![self.or()?]) };
        while operands.len() < 2 || self.is_next("WHEN") {
            for word in ["WHEN", "THEN"] {
                self.require(word)?;
                operands.push(self.or()?);
            }
        }
        operands.push(if self.take("ELSE") {
            self.or()?
        } else {
            self.build(start, Operator::Literal(Value::Null), Vec::new())?
        });
        self.require("END")?;
        self.build(start, operator, operands)
    }

    fn cast(&mut self, start: usize) -> Parsed {
        self.require("(")?;
        let operand = self.or()?;
        self.require("AS")?;
        let Some((_, to)) = TYPES.into_iter().find(|(names, _)| names.iter().any(|name| self.take(name))) else {
            return self.expected("the types are BIGINT, DOUBLE, TEXT, BOOLEAN and TIMESTAMP");
        };
        self.require(")")?;
        self.build(start, Operator::Cast(to), vec![operand])
    }

    fn aggregate(&mut self, start: usize, function: Function) -> Parsed {
        self.require("(")?;
        if self.is_next("DISTINCT") {
            return self.expected("the language has no DISTINCT; group by the value instead");
        }
        self.allows_aggregate = false;
        let operand = match function == Function::Count && self.take("*") {
            true => self.build(start, Operator::Literal(Value::Integer(1)), Vec::new())?,
            false => self.or()?,
        };
        (self.allows_aggregate, self.names.has_aggregate) = (true, true);
        self.require(")")?;
        self.build(start, Operator::Aggregate(function), vec![operand])
    }

    fn unnest(&mut self, start: usize) -> Parsed {
        self.require("(")?;
        let operand = self.or()?;
        let array = match operand.operator {
            Operator::Field(Field::Value) => (Field::Value, Vec::new(), usize::MAX),
            Operator::Path(Field::Value, steps, number) => (Field::Value, steps, number),
            _ => return mistake(&operand.at, "UNNEST takes value or one of its fields, such as value.readings"),
        };
        self.require(")")?;
        let arrays = &mut self.names.arrays;
        let index = arrays.iter().position(|known| known.1 == array.1).unwrap_or_else(|| {
            arrays.push(array);
            arrays.len() - 1
        });
        let operator = Operator::Element(index, self.steps(start, Field::Value)?, self.path_number(start));
        self.build(start, operator, Vec::new())
    }
}

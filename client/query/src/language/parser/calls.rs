//! Parses the calls of functions, and `CASE`.

use super::{Field, Operator, Parsed, Parser, Type, Value, mistake};
use crate::{summary::Function, time};

const TYPES: [(&[&str], Type); 5] = [
    (&["BIGINT", "INTEGER", "INT"], Type::Integer),
    (&["DOUBLE", "FLOAT", "REAL"], Type::Double),
    (&["TEXT", "VARCHAR", "STRING"], Type::Text),
    (&["BOOLEAN", "BOOL"], Type::Boolean),
    (&["TIMESTAMP"], Type::Time),
];
const FUNCTIONS: &str = "the functions are CAST, COALESCE, LOWER, UPPER, PLAIN, ABS, FLOOR, ROUND, TO_TIMESTAMP, MQTT_LEVEL, \
                         METRIC and UNNEST, and in summaries COUNT, SUM, MIN, MAX, AVG, FIRST, LAST, INCREASE, MEDIAN and PERCENTILE";

impl Parser<'_> {
    pub(super) fn call(&mut self, name: &str) -> Parsed {
        let at = self.here();
        self.next += 1;
        let (operator, count_max) = match name.to_ascii_uppercase().as_str() {
            "CAST" => return self.cast(at.start),
            "UNNEST" => return self.unnest(at.start),
            "METRIC" => return self.metric(at.start),
            "MQTT_LEVEL" => return self.mqtt_level(at.start),
            "TO_TIMESTAMP" => return self.timestamp(at.start),
            "COALESCE" => (Operator::Coalesce, usize::MAX),
            "PLAIN" => (Operator::Plain, 1),
            "LOWER" => (Operator::Lower, 1),
            "UPPER" => (Operator::Upper, 1),
            "ABS" => (Operator::Abs, 1),
            "FLOOR" => (Operator::Floor, 1),
            "ROUND" => (Operator::Round, 2),
            other => {
                return match Function::named(other) {
                    Some(function) if self.allows_aggregate => self.aggregate(at.start, other, function),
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

    fn aggregate(&mut self, start: usize, name: &str, mut function: Function) -> Parsed {
        self.require("(")?;
        if self.is_next("DISTINCT") {
            return self.expected("the language has no DISTINCT; group by the value instead");
        }
        self.allows_aggregate = false;
        let operand = match function == Function::Count && self.take("*") {
            true => self.build(start, Operator::Literal(Value::Integer(1)), Vec::new())?,
            false => self.or()?,
        };
        let mut operands = vec![operand];
        if name == "PERCENTILE" {
            function = Function::Quantile(self.percent()? / 100.0);
        } else if function == Function::Increase && self.take(",") {
            operands.push(self.or()?);
        }
        (self.allows_aggregate, self.names.has_aggregate) = (true, true);
        self.require(")")?;
        self.build(start, Operator::Aggregate(function), operands)
    }

    /// A number between 0 and 1 was almost certainly meant as a share, as other programs take it.
    fn percent(&mut self) -> Parsed<f64> {
        const NEEDED: &str = "the percent is 0, or a number from 1 to 100, as in PERCENTILE(value.t, 95)";
        let percent = if self.take(",") { self.or()? } else { return self.expected(NEEDED) };
        let number = if let Operator::Literal(value) = &percent.operator { value.double() } else { None };
        number
            .filter(|number| *number == 0.0 || (1.0..=100.0).contains(number))
            .map_or_else(|| mistake(&percent.at, NEEDED), Ok)
    }

    fn metric(&mut self, start: usize) -> Parsed {
        self.require("(")?;
        let name = self.quoted()?;
        self.require(")")?;
        let number = self.path_number(start);
        self.names.has_metric = true;
        self.build(start, Operator::Metric(name, number), Vec::new())
    }

    fn mqtt_level(&mut self, start: usize) -> Parsed {
        match &self.list()?[..] {
            [only] if let Operator::Literal(Value::Integer(number @ (..=-1 | 1..))) = only.operator => {
                self.build(start, Operator::MqttLevel(number), Vec::new())
            }
            _ => mistake(&self.since(start), "the first level is MQTT_LEVEL(1), and the last is MQTT_LEVEL(-1)"),
        }
    }

    /// A unit or a format may follow the value, and then a zone.
    fn timestamp(&mut self, start: usize) -> Parsed {
        let mut operands = self.list()?;
        let zone = match &operands[1..] {
            [.., last] if let Operator::Literal(Value::Text(name)) = &last.operator => time::zone(name),
            _ => None,
        };
        operands.truncate(operands.len() - usize::from(zone.is_some()));
        match operands.get(2) {
            Some(surplus) => mistake(&surplus.at, "only a zone, such as 'Europe/Berlin', can follow the format"),
            None => self.build(start, zone.map_or(Operator::ToTimestamp, Operator::ToLocalTimestamp), operands),
        }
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

//! Parses a condition or a list of columns by recursive descent.
//!
//! ```text
//! condition  and (OR and)*                      sum      product ((+ | -) product)*
//! and        not (AND not)*                     product  signed ((* | / | %) signed)*
//! not        NOT not | predicate                signed   (+ | -) signed | operand
//! predicate  sum [comparison sum | IS [NOT] NULL | [NOT] (IN list | BETWEEN sum AND sum | LIKE text [ESCAPE text])]
//! ```

mod calls;
mod doubts;

use std::{cmp::Ordering, ops::Range};

use jiff::tz::TimeZone;
use regex::RegexBuilder;

use super::{
    Arithmetic, Expression, Field, NESTING_MAX, QueryError, Step, Type,
    error::{Mistake, mistake},
    expression::{Operator, too_deep},
    lexer::{Token, tokens},
};
use crate::{Selected, Value, value::parse_number};

/// The longest condition, and the longest list of columns.
pub const TEXT_BYTES_MAX: usize = 4096;
/// The most columns in a list.
pub const COLUMNS_MAX: usize = 256;
/// The memory for one pattern of `LIKE`.
const PATTERN_BYTES_MAX: usize = 256 << 10;

const FIELDS: [(&str, Field); 8] = [
    ("topic", Field::Topic),
    ("partition", Field::Partition),
    ("offset", Field::Offset),
    ("timestamp", Field::Timestamp),
    ("time", Field::Time),
    ("key", Field::Key),
    ("value", Field::Value),
    ("headers", Field::Headers),
];

type Parsed<T = Expression> = Result<T, Mistake>;

/// A path to an array, with its number.
pub(crate) type Array = (Field, Vec<Step>, usize);

/// What the clauses of a query refer to.
#[derive(Debug, Clone, Default)]
pub(crate) struct Names {
    /// The text of each path.
    pub paths: Vec<String>,
    /// The path of each array in `UNNEST`.
    pub arrays: Vec<Array>,
    /// The members of the value with which paths begin.
    pub members: Vec<String>,
    /// The zone of the dates that name none.
    pub zone: Option<TimeZone>,
    /// Sentences about what was probably meant otherwise.
    pub doubts: Vec<String>,
    pub has_aggregate: bool,
    pub has_metric: bool,
    /// Whether the text is a JMS selector, in which each name is a property.
    pub is_selector: bool,
}

pub(crate) struct Parser<'a> {
    text: &'a str,
    tokens: Vec<(Token<'a>, Range<usize>)>,
    next: usize,
    depth: usize,
    names: &'a mut Names,
    allows_aggregate: bool,
}

impl<'a> Parser<'a> {
    pub(crate) fn condition(text: &'a str, names: &'a mut Names) -> Result<Expression, QueryError> {
        let parse = |mut parser: Self| {
            let condition = parser.or()?;
            parser.end("an operator, such as AND, is needed here")?;
            condition.require(Type::Boolean).map(|()| condition)
        };
        Self::new(text, names).and_then(parse).map_err(|mistake| QueryError::new("where", text, mistake))
    }

    pub(crate) fn time(text: &'a str, names: &'a mut Names) -> Result<Expression, QueryError> {
        let parse = |mut parser: Self| {
            let time = parser.or()?;
            parser.end("an operator is needed here")?;
            if time.result == Type::Time { Ok(time) } else { parser.build(0, Operator::Cast(Type::Time), vec![time]) }
        };
        Self::new(text, names).and_then(parse).map_err(|mistake| QueryError::new("time", text, mistake))
    }

    pub(crate) fn columns(
        clause: &'static str,
        text: &'a str,
        names: &'a mut Names,
    ) -> Result<Vec<Selected>, QueryError> {
        let parse = |mut parser: Self| {
            parser.allows_aggregate = clause == "select";
            let mut columns = Vec::new();
            while columns.is_empty() || parser.take(",") {
                columns.push(parser.column(&columns)?);
            }
            parser.end("a comma, an operator or AS is needed here").map(|()| columns)
        };
        Self::new(text, names).and_then(parse).map_err(|mistake| QueryError::new(clause, text, mistake))
    }

    fn new(text: &'a str, names: &'a mut Names) -> Parsed<Self> {
        if text.len() > TEXT_BYTES_MAX {
            let at = TEXT_BYTES_MAX..text.len();
            return mistake(
                &at,
                format!("the text has {} bytes, and at most {TEXT_BYTES_MAX} are allowed", text.len()),
            );
        }
        Ok(Self { text, tokens: tokens(text, names.is_selector)?, next: 0, depth: 0, names, allows_aggregate: false })
    }

    fn column(&mut self, earlier: &[Selected]) -> Parsed<Selected> {
        let start = self.here().start;
        if earlier.len() == COLUMNS_MAX {
            return self.expected(format!("at most {COLUMNS_MAX} columns are allowed"));
        }
        let column = match self.take("*") {
            true => Selected { name: "*".to_owned(), expression: None },
            false => {
                let expression = self.or()?;
                let name = match &expression.operator {
                    _ if self.take("AS") => self.name("the name of the column is needed here")?,
                    Operator::Field(field) => name_of(*field).to_owned(),
                    Operator::Path(field, steps, _) => column_name(*field, steps),
                    Operator::Element(array, steps, _) if steps.is_empty() => {
                        let (field, steps, _) = &self.names.arrays[*array];
                        column_name(*field, steps)
                    }
                    Operator::Element(_, steps, _) => column_name(Field::Value, steps),
                    Operator::Metric(name, _) => name.clone(),
                    _ => self.text[self.since(start)].to_owned(),
                };
                Selected { name, expression: Some(expression) }
            }
        };
        if earlier.iter().any(|other| other.name.to_lowercase() == column.name.to_lowercase()) {
            return mistake(&self.since(start), "an earlier column has the same name; add AS and another name");
        }
        Ok(column)
    }

    fn or(&mut self) -> Parsed {
        self.nested(|parser| parser.chain("OR", Operator::Or, |parser| parser.chain("AND", Operator::And, Self::not)))
    }

    fn chain(&mut self, word: &str, operator: Operator, operand: fn(&mut Self) -> Parsed) -> Parsed {
        let (start, mut operands) = (self.here().start, vec![operand(self)?]);
        while self.take(word) {
            operands.push(operand(self)?);
        }
        if operands.len() == 1 { Ok(operands.remove(0)) } else { self.build(start, operator, operands) }
    }

    fn not(&mut self) -> Parsed {
        let start = self.here().start;
        if !self.take("NOT") {
            return self.predicate();
        }
        let operand = self.nested(Self::not)?;
        self.build(start, Operator::Not, vec![operand])
    }

    fn predicate(&mut self) -> Parsed {
        let (start, mut operands) = (self.here().start, vec![self.sum()?]);
        if let Some(holds) = self.comparison() {
            operands.push(self.sum()?);
            if let Some(null) = operands.iter().find(|one| matches!(one.operator, Operator::Literal(Value::Null))) {
                return mistake(&null.at, "a comparison with NULL is never true; write IS NULL or IS NOT NULL");
            }
            return self.build(start, Operator::Compare(holds), operands);
        }
        let (asks_null, is_negated) = (self.take("IS"), self.take("NOT"));
        let operator = if asks_null {
            self.require("NULL").map(|()| Operator::IsNull)?
        } else if self.take("IN") {
            operands.extend(self.list()?);
            Operator::In
        } else if self.take("BETWEEN") {
            operands.push(self.sum()?);
            self.require("AND")?;
            operands.push(self.sum()?);
            Operator::Between
        } else if self.take("LIKE") {
            self.pattern()?
        } else if is_negated {
            return self.expected("IN, BETWEEN or LIKE is needed here");
        } else {
            return Ok(operands.remove(0));
        };
        let predicate = self.build(start, operator, operands)?;
        if is_negated { self.build(start, Operator::Not, vec![predicate]) } else { Ok(predicate) }
    }

    fn comparison(&mut self) -> Option<fn(Ordering) -> bool> {
        let holds = match self.peek() {
            Token::Symbol("=" | "==") => Ordering::is_eq,
            Token::Symbol("<>" | "!=") => Ordering::is_ne,
            Token::Symbol("<") => Ordering::is_lt,
            Token::Symbol("<=") => Ordering::is_le,
            Token::Symbol(">") => Ordering::is_gt,
            Token::Symbol(">=") => Ordering::is_ge,
            _ => return None,
        };
        self.next += 1;
        Some(holds)
    }

    /// Translates the pattern of `LIKE` into a regular expression, which takes linear time.
    fn pattern(&mut self) -> Parsed<Operator> {
        let (at, pattern) = (self.here(), self.quoted()?);
        let escape = match self.take("ESCAPE").then(|| (self.here(), self.quoted())) {
            Some((at, text)) => Some(text?.parse().or_else(|_| mistake(&at, "ESCAPE needs exactly one character"))?),
            None => None,
        };
        let (mut translated, mut characters) = ("^".to_owned(), pattern.chars());
        while let Some(c) = characters.next() {
            translated += &match c {
                _ if Some(c) == escape => match characters.next() {
                    Some(next) => regex::escape(&next.to_string()),
                    None => return mistake(&at, "the pattern ends with its escape character"),
                },
                '%' => ".*".to_owned(),
                '_' => ".".to_owned(),
                _ => regex::escape(&c.to_string()),
            };
        }
        let mut builder = RegexBuilder::new(&(translated + "$"));
        let built =
            builder.dot_matches_new_line(true).size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX).build();
        let start = pattern.chars().take_while(|c| !matches!(c, '%' | '_') && Some(*c) != escape).collect();
        built.map(|built| Operator::Like(built, start)).or_else(|_| mistake(&at, "the pattern has too many wildcards"))
    }

    fn sum(&mut self) -> Parsed {
        self.arithmetic(&[("+", Arithmetic::Add), ("-", Arithmetic::Subtract)], |parser| {
            let operators = [("*", Arithmetic::Multiply), ("/", Arithmetic::Divide), ("%", Arithmetic::Remainder)];
            parser.arithmetic(&operators, Self::signed)
        })
    }

    fn arithmetic(&mut self, operators: &[(&str, Arithmetic)], operand: fn(&mut Self) -> Parsed) -> Parsed {
        let (start, mut left) = (self.here().start, operand(self)?);
        while let Some((_, operator)) = operators.iter().find(|(symbol, _)| self.take(symbol)) {
            let right = operand(self)?;
            left = self.build(start, Operator::Arithmetic(*operator), vec![left, right])?;
        }
        Ok(left)
    }

    fn signed(&mut self) -> Parsed {
        let start = self.here().start;
        let Some(sign) = ["+", "-"].into_iter().find(|sign| self.take(sign)) else { return self.operand() };
        // The smallest integer has no positive counterpart.
        if let Token::Number(digits) = self.peek() {
            return self.number(start, &format!("{sign}{digits}"));
        }
        let zero = self.build(start, Operator::Literal(Value::Integer(0)), Vec::new())?;
        let operands = vec![zero, self.nested(Self::signed)?];
        self.build(
            start,
            Operator::Arithmetic(if sign == "-" { Arithmetic::Subtract } else { Arithmetic::Add }),
            operands,
        )
    }

    fn number(&mut self, start: usize, digits: &str) -> Parsed {
        let digits = &*if self.names.is_selector { super::selector::decimal(digits) } else { digits.to_owned() };
        let Some(number) = parse_number(digits) else {
            return self.expected("this is not a number; text and dates belong in single quotes");
        };
        if matches!(number, Value::Double(_)) && !digits.contains(['.', 'e', 'E']) {
            return self.expected("this integer has over 64 bits; compare an id as text, with CAST(… AS TEXT)");
        }
        self.next += 1;
        self.build(start, Operator::Literal(number), Vec::new())
    }

    fn operand(&mut self) -> Parsed {
        let start = self.here().start;
        let literal = match self.peek().clone() {
            Token::Number(digits) => return self.number(start, digits),
            Token::Symbol("(") => {
                self.next += 1;
                let inner = self.or()?;
                return self.require(")").map(|()| inner);
            }
            Token::Text(text) => Value::Text(text.into()),
            _ if self.is_next("CASE") && !self.names.is_selector => return self.case(),
            _ if self.is_next("NULL") => Value::Null,
            _ if self.is_next("TRUE") || self.is_next("FALSE") => Value::Boolean(self.is_next("TRUE")),
            Token::Word(_) | Token::Name(_) if self.names.is_selector => {
                let name = self.name("")?;
                return self.build(start, Operator::Path(Field::Value, vec![Step::Member(name)], 0), Vec::new());
            }
            Token::Word(name) if self.tokens[self.next + 1].0 == Token::Symbol("(") => return self.call(name),
            Token::Word(name) => return self.field(name),
            Token::Name(name) => return self.field(&name),
            Token::Symbol(_) | Token::End => return self.expected("a field, a number or text is needed here"),
        };
        self.next += 1;
        self.build(start, Operator::Literal(literal), Vec::new())
    }

    fn list(&mut self) -> Parsed<Vec<Expression>> {
        self.require("(")?;
        let mut items = vec![self.or()?];
        while self.take(",") {
            items.push(self.or()?);
        }
        self.require(")").map(|()| items)
    }

    fn field(&mut self, name: &str) -> Parsed {
        let start = self.here().start;
        let Some((_, field)) = FIELDS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)) else {
            return self.expected(self.unknown(name));
        };
        self.next += 1;
        let steps = self.steps(start, field)?;
        if let (Field::Value, Some(Step::Member(name))) = (field, steps.first())
            && !self.names.members.contains(name)
        {
            self.names.members.push(name.clone());
        }
        let operator = if steps.is_empty() {
            Operator::Field(field)
        } else {
            Operator::Path(field, steps, self.path_number(start))
        };
        self.build(start, operator, Vec::new())
    }

    fn steps(&mut self, start: usize, field: Field) -> Parsed<Vec<Step>> {
        let mut steps = Vec::new();
        while let Some(step) = self.step()? {
            let may_step = match field {
                Field::Key | Field::Value => true,
                _ => field == Field::Headers && steps.is_empty() && matches!(step, Step::Member(_)),
            };
            if !may_step {
                return mistake(&self.since(start), "only value and key have nested fields, and headers has names");
            } else if steps.len() == NESTING_MAX {
                return Err(too_deep(&self.since(start)));
            }
            steps.push(step);
        }
        Ok(steps)
    }

    /// Returns the number of the path that has just been read.
    fn path_number(&mut self, start: usize) -> usize {
        let (text, paths) = (&self.text[self.since(start)], &mut self.names.paths);
        paths.iter().position(|path| path == text).unwrap_or_else(|| {
            paths.push(text.to_owned());
            paths.len() - 1
        })
    }

    fn step(&mut self) -> Parsed<Option<Step>> {
        if self.take(".") {
            return self.name("the name of a field is needed here").map(|name| Some(Step::Member(name)));
        } else if !self.take("[") {
            return Ok(None);
        }
        let step = match self.peek() {
            Token::Number(digits) => digits.parse().ok().map(Step::Element),
            Token::Text(name) | Token::Name(name) => Some(Step::Member(name.clone())),
            _ => None,
        };
        if step.is_none() {
            return self.expected("an index from 0 is needed here");
        }
        self.next += 1;
        self.require("]").map(|()| step)
    }

    fn unknown(&self, name: &str) -> String {
        let (before, written) = (&self.text[..self.here().start], &self.text[self.here()]);
        if before.strip_suffix('-').is_some_and(|before| before.ends_with(char::is_alphanumeric)) {
            return r#"a name with a hyphen needs double quotes, as in headers."content-type""#.to_owned();
        } else if name.eq_ignore_ascii_case(super::grouping::WINDOW_START) {
            return "a summary with a window has this column by itself; leave it out".to_owned();
        }
        let names = FIELDS.map(|(name, _)| name).join(", ");
        let as_text = name.replace('\'', "''");
        format!(
            "the names are {names}; write value.{written:.60} for a field of the value, or '{as_text:.60}' for text"
        )
    }

    fn name(&mut self, message: &str) -> Parsed<String> {
        let name = match self.peek() {
            Token::Word(word) => (*word).to_owned(),
            Token::Name(name) => name.clone(),
            _ => return self.expected(message),
        };
        self.next += 1;
        Ok(name)
    }

    fn quoted(&mut self) -> Parsed<String> {
        let Token::Text(text) = self.peek().clone() else {
            return self.expected("text in single quotes is needed here");
        };
        self.next += 1;
        Ok(text)
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Parsed) -> Parsed {
        if self.depth > NESTING_MAX {
            return Err(too_deep(&self.here()));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn build(&mut self, start: usize, operator: Operator, operands: Vec<Expression>) -> Parsed {
        self.names.doubts.extend(doubts::about(&operator, &operands, self.text));
        Expression::new(operator, operands, self.since(start), self.names.zone.as_ref())
    }

    fn peek(&self) -> &Token<'a> {
        &self.tokens[self.next].0
    }

    fn here(&self) -> Range<usize> {
        self.tokens[self.next].1.clone()
    }

    /// Returns the bytes from `start` to the end of the last token that was taken.
    fn since(&self, start: usize) -> Range<usize> {
        start..self.tokens[self.next.saturating_sub(1)].1.end.max(start)
    }

    fn is_next(&self, wanted: &str) -> bool {
        matches!(self.peek(), Token::Word(text) | Token::Symbol(text) if text.eq_ignore_ascii_case(wanted))
    }

    /// Takes a keyword or a symbol if it comes next.
    fn take(&mut self, wanted: &str) -> bool {
        let is_next = self.is_next(wanted);
        self.next += usize::from(is_next);
        is_next
    }

    fn require(&mut self, wanted: &str) -> Parsed<()> {
        if self.take(wanted) { Ok(()) } else { self.expected(format!("`{wanted}` is needed here")) }
    }

    fn end(&self, message: &str) -> Parsed<()> {
        match self.peek() {
            Token::End => Ok(()),
            Token::Symbol(")") => self.expected("this parenthesis was never opened"),
            _ => self.expected(message),
        }
    }

    fn expected<T>(&self, message: impl Into<String>) -> Parsed<T> {
        mistake(&self.here(), message)
    }
}

fn name_of(field: Field) -> &'static str {
    FIELDS.into_iter().find(|(_, known)| *known == field).map_or("", |(name, _)| name)
}

/// A field of the value has the same name as in a table without a list of columns.
fn column_name(field: Field, steps: &[Step]) -> String {
    let mut name = name_of(field).to_owned();
    for step in steps {
        name += &match step {
            Step::Member(member) => format!(".{member}"),
            Step::Element(index) => format!("[{index}]"),
        };
    }
    name.strip_prefix("value.").filter(|rest| !rest.is_empty()).unwrap_or(&name).to_owned()
}

//! A condition and a list of columns, both optional.

use std::sync::Arc;

use tidemark_client::wire::wanted_keys::WantedKeys;

use crate::{
    QueryError, Row, Type, Value, json,
    language::{Expression, Parser},
};

/// The size by which the selected columns may exceed twice their record. Further ones are null.
const GROWTH_BYTES_MAX: usize = 1 << 20;

/// A parsed query. The default selects all records as they are.
#[derive(Debug, Clone, Default)]
pub struct Query {
    texts: [Option<String>; 2],
    condition: Option<Expression>,
    columns: Option<Vec<Selected>>,
    pub(crate) paths: Vec<String>,
}

/// One item of a list of columns.
#[derive(Debug, Clone)]
pub struct Selected {
    /// The name of the column.
    pub name: String,
    /// `None` stands for `*`.
    pub(crate) expression: Option<Expression>,
}

impl Selected {
    /// Returns the type of the column, or `None` for `*`.
    pub fn result(&self) -> Option<Type> {
        self.expression.as_ref().map(|expression| expression.result)
    }

    /// Whether the column depends on the record's key or headers.
    pub fn uses_key_or_headers(&self) -> bool {
        self.expression.as_ref().is_some_and(Expression::uses_key_or_headers)
    }

    /// Whether the column is just the field of the value that these names lead to.
    pub fn is_field(&self, names: &[String]) -> bool {
        self.expression.as_ref().is_some_and(|expression| expression.is_field(names))
    }

    /// Computes the column.
    pub fn evaluate<'a>(&'a self, row: &Row<'a>) -> Value<'a> {
        self.expression.as_ref().map_or_else(|| row.value(), |expression| expression.evaluate(row))
    }
}

impl Query {
    /// Parses the texts of `where` and `select`.
    ///
    /// # Errors
    /// The first mistake in them.
    pub fn parse(condition: Option<&str>, columns: Option<&str>) -> Result<Self, QueryError> {
        let (texts, mut paths) = ([condition, columns].map(|text| text.map(|text| text.trim().to_owned())), Vec::new());
        let condition = condition.map(|text| Parser::condition(text, &mut paths)).transpose()?;
        let columns = columns.map(|text| Parser::columns(text, &mut paths)).transpose()?;
        Ok(Self { texts, condition, columns, paths })
    }

    /// Whether the query has neither a condition nor columns.
    pub fn is_empty(&self) -> bool {
        self.condition.is_none() && self.columns.is_none()
    }

    /// Returns the texts of the condition and of the columns.
    pub fn texts(&self) -> [Option<&str>; 2] {
        self.texts.each_ref().map(Option::as_deref)
    }

    /// Returns the list of columns, if there is one.
    pub fn columns(&self) -> Option<&[Selected]> {
        self.columns.as_deref()
    }

    /// Returns the keys outside of which no record matches, if the condition names them. They do not apply to keys that
    /// are decoded first.
    pub fn wanted_keys(&self) -> Option<Arc<WantedKeys>> {
        WantedKeys::new(self.condition.as_ref()?.possible_keys()?).map(Arc::new)
    }

    /// Whether the condition is true.
    pub fn matches<'a>(&'a self, row: &Row<'a>) -> bool {
        self.test(row) == Some(true)
    }

    pub(crate) fn test<'a>(&'a self, row: &Row<'a>) -> Option<bool> {
        let truth = self.condition.as_ref().map_or(Some(true), |condition| condition.test(row));
        if truth.is_some() {
            // What could not be read has not decided the result.
            row.take_unreadable();
        }
        truth
    }

    /// Returns the most bytes that the columns of a record may have. A list can name a large value many times.
    pub fn columns_bytes_max(row: &Row<'_>) -> usize {
        let bytes = [&row.record.key, &row.record.value].into_iter().flatten().map(|bytes| bytes.len());
        2 * bytes.sum::<usize>() + GROWTH_BYTES_MAX
    }

    /// Returns the columns as a JSON object, in which `*` stands for the other members of the value.
    pub(crate) fn project<'a>(&'a self, row: &Row<'a>) -> Option<Vec<u8>> {
        let (columns, mut out, bytes_max) = (self.columns.as_ref()?, vec![b'{'], Self::columns_bytes_max(row));
        let mut write = |name: &str, value: Value<'_>| {
            out.extend((out.len() > 1).then_some(b','));
            json::write_text(&mut out, name);
            out.push(b':');
            if out.len() > bytes_max { row.unreadable() } else { value }.write_json(&mut out);
        };
        for column in columns {
            if let Some(expression) = &column.expression {
                write(&column.name, expression.evaluate(row));
            } else if let Some(members) = row.members() {
                let others = members.iter().filter(|(name, _)| columns.iter().all(|column| column.name != *name));
                others.for_each(|(name, text)| write(name, Value::from_json(text)));
            } else {
                write("_value", row.value());
            }
        }
        out.push(b'}');
        Some(out)
    }
}

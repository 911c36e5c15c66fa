//! The types of a table's columns, and how an incremental export adds to them.

use serde::{Deserialize, Serialize};

use crate::kind::{Kind, Votes};

/// The most fields that get a column.
pub(crate) const FIELDS_MAX: usize = 1000;

/// What a sample has decided about a table. An incremental export stores it as JSON, and only adds to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// The type of each item in the query's list of columns, once that has had a value.
    pub(crate) selected: Vec<Option<Kind>>,
    /// The path of each field in the values. The empty path stands for a value that is not an object.
    pub(crate) fields: Vec<(Vec<String>, Kind)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) further: Vec<Further>,
    /// The name of the column with the time that topics name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) time: Option<String>,
}

/// A further column for a field that has changed its type. Readers of several files fail if a column does that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Further {
    /// The name of the field's first column.
    pub of: String,
    pub name: String,
    pub kind: Kind,
}

impl Shape {
    /// Returns a sentence for each field that has changed its type since an earlier shape.
    pub fn changes_since(&self, earlier: &Self) -> Vec<String> {
        let describe = |Further { of, name, kind }: &Further| match kind {
            Kind::Count => format!(
                "the times in {of:?} have nanoseconds, which Spark refuses, so {name:?} has them as an integer since 1970"
            ),
            _ => format!("the field {of:?} has changed its type, so the new column {name:?} has its values"),
        };
        self.further.iter().skip(earlier.further.len()).map(describe).collect()
    }

    /// Adds a column if those of a field cannot hold its values. `taken` has the names of all columns.
    pub(crate) fn widen(&mut self, (of, first): (&str, Kind), votes: &Votes, taken: &mut crate::columns::Names) {
        let known: Vec<_> =
            self.further.iter().filter(|further| further.of == of).map(|further| further.kind).chain([first]).collect();
        votes.further_kind(&known).into_iter().for_each(|kind| self.add_further(of, kind, taken));
    }

    pub(crate) fn add_further(&mut self, of: &str, kind: Kind, taken: &mut crate::columns::Names) {
        if self.further.len() < FIELDS_MAX {
            self.further.push(Further { of: of.to_owned(), name: taken.add(&format!("{of}_{}", kind.suffix())), kind });
        }
    }
}

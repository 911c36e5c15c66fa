//! The language of `where` and `select`: `lexer` and `parser` turn text into an `expression`, which checks the types of its
//! operands, and `evaluate` computes it for a record. `grouping` prepares the columns of a summary.
//! `selector` is the dialect of JMS.

mod error;
mod evaluate;
mod expression;
mod grouping;
mod keys;
mod lexer;
mod parser;
mod selector;
mod simple;
#[cfg(test)]
mod tests;
mod times;

pub use error::QueryError;
pub(crate) use expression::{Arithmetic, Expression, Field, Step};
pub use expression::{NESTING_MAX, Type};
pub(crate) use grouping::Grouping;
pub(crate) use parser::{Array, Names, Parser};
pub use parser::{COLUMNS_MAX, TEXT_BYTES_MAX};
pub use selector::Selector;
pub(crate) use simple::{Comparison, NamedMember, Simple};
pub(crate) use times::{ALL_TIMES, common_times};

//! Turns Avro into JSON. A key or value is Avro if it has the form of schema registries: a zero byte, the id of its schema
//! in 32 bits, and the data. The id may also be in a header.
//!
//! `name` finds the ids of a record. `schemas` keeps what `source` has looked up in a registry or in
//! its `topic`, and `schema` is one of them. `parse` reads its text, and `datum` converts its data.

mod datum;
mod name;
mod parse;
mod schema;
mod schemas;
mod source;
mod topic;

pub(crate) use name::Side;
pub use schema::AvroSchema;
pub(crate) use schemas::{Schemas, Undecoded};
pub use source::{SchemaError, SchemaLocation, SchemaSource};

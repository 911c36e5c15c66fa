//! Turns Avro into JSON. A key or value is Avro if it has the form of schema registries: a zero byte, the id of its schema
//! in 32 bits, and the data.
//!
//! `decoder` handles records, `schemas` keeps what `source` has looked up, and `schema` is one of them. `parse` reads its
//! text, and `datum` converts its data.

mod datum;
mod decoder;
mod parse;
mod schema;
mod schemas;
mod source;

pub use decoder::Decoder;
pub use schema::AvroSchema;
use schemas::Schemas;
pub use source::{SchemaError, SchemaLocation, SchemaSource};

//! `POST /v1/streams/{topic}/records:bulk`: writes a body of any size in bounded memory.
//!
//! ```text
//! body -> decompressor -> items -> reader -> chunk of records -> writer -> lines -> response
//! ```
//!
//! `route` connects these steps, and `crate::upload` runs them. They write one chunk at a time and read the next one
//! meanwhile. After a failure each partition therefore holds a prefix of its records, which is what lets an upload
//! resume. `writer` leaves records with an identity to `stamped`, and their numbers to `numbered`.

mod content_type;
mod decompressor;
mod items;
mod lines;
mod numbered;
mod reader;
mod route;
mod stamped;
mod writer;

pub(crate) use route::routes;

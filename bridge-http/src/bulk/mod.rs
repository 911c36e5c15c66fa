//! `POST /v1/streams/{topic}/records:bulk`: writes a body of any size in bounded memory.
//!
//! ```text
//! body -> decompressor -> splitter -> reader -> chunk of records -> writer -> results -> response
//! ```
//!
//! `upload` connects these steps. It writes one chunk at a time and reads the next one meanwhile. After a failure each
//! partition therefore holds a prefix of its records, which is what lets an upload resume.

mod decompressor;
mod reader;
mod results;
mod splitter;
mod upload;
mod writer;

pub(crate) use upload::routes;

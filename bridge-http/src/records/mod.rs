//! The formats of records in bodies. `input` reads them, `format` and `cbor` write them, and `json_body` and
//! `strict_json` validate JSON. `splitter` finds the records of an upload.

pub(crate) mod cbor;
pub(crate) mod format;
pub(crate) mod input;
pub(crate) mod json_body;
pub(crate) mod splitter;
pub(crate) mod strict_json;

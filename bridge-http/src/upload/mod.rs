//! Runs a request that writes a body of any size and returns a line for each record. `bulk` and `rest::v3` are the
//! [`Source`]s that read such bodies and write their records.
//!
//! The status is a promise, so it is sent after the last record is stored. Until then, the lines wait in a `spool`. Only
//! a chunked request that pauses gets them earlier, because its client may be waiting for them. `task` makes that
//! decision, `results` builds the response, and `tally` counts the outcomes from which the status follows.

mod body;
mod results;
mod source;
mod tally;
mod task;

pub(crate) use body::UploadBody;
pub(crate) use results::Results;
pub(crate) use source::Source;
pub(crate) use tally::{Tally, fails_request};
pub(crate) use task::run;

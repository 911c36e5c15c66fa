//! The current time, and the spellings of times that the commands share with HTTP.

pub(crate) use tidemark_query::time::{Moment, format, of_record, span};

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> i64 {
    tidemark_server::os::clock::Clock::system().wall_ms()
}

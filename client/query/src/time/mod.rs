//! Parses and formats times and durations.
//!
//! Commands, queries, HTTP parameters and CSV all read dates with [`Written`] and numbers with [`Unit`].

mod moment;
mod unit;
mod written;

pub(crate) use moment::exact_date;
#[doc(hidden)]
pub use moment::format_span;
pub use moment::{Moment, date, format, of_record, of_search, span, write};
pub use unit::Unit;
pub use written::{Written, offset};

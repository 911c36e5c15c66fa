//! Parses and formats times and durations.
//!
//! Commands, queries, HTTP parameters and CSV all read dates with [`Written`] and numbers with [`Unit`].

mod calendar;
mod moment;
mod unit;
mod written;

pub(crate) use calendar::Calendar;
pub(crate) use moment::exact_date;
pub use moment::{Moment, date, format, of_record, of_search, span, write};
#[doc(hidden)]
pub use moment::{format_span, write_local};
pub use unit::Unit;
#[doc(hidden)]
pub use written::zone;
pub use written::{Written, offset};

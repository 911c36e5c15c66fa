//! Selects records by position, time and content. `docs/replay.md` is the reference for the language.
//!
//! A [`Query`] is a condition and a list of columns, and evaluates them on a [`Row`]. A [`RecordFilter`] applies one to
//! records, after a [`Decoder`] has turned binary payloads into JSON. A summary collects them in [`Groups`], and a
//! [`Follower`] does all of this for a topic that still grows. [`position`] and [`time`] parse the ends of a range.

mod avro;
mod bare_words;
mod clauses;
mod clock;
mod document;
mod filter;
mod follower;
mod indexed_clock;
pub mod json;
mod json_members;
mod language;
mod meaning;
mod payload;
pub mod position;
mod query;
mod row;
mod search;
mod short_number;
mod shortcut;
mod summary;
mod tally;
pub mod time;
mod unnest;
mod value;

pub use avro::{AvroSchema, SchemaError, SchemaLocation, SchemaSource};
pub use clauses::Clauses;
pub use filter::RecordFilter;
pub use follower::{FollowError, Follower, WINDOW_BYTES_MAX};
#[doc(hidden)]
pub use indexed_clock::open_clock;
pub use language::{COLUMNS_MAX, NESTING_MAX, QueryError, Selector, TEXT_BYTES_MAX, Type};
#[doc(hidden)]
pub use meaning::times_between;
pub use payload::{Decoder, bundle_proto};
pub use query::{Query, Selected};
pub use row::Row;
#[doc(hidden)]
pub use shortcut::{Shortcut, Taken};
pub use summary::{GroupKey, Groups, Reading};
#[doc(hidden)]
pub use summary::{Outdated, Refusals, note_of_resets};
pub use tally::{Count, Tally};
pub use value::Value;

//! The work of `consume` and `export` between the brokers and the output. It runs in the command, or with `--edge` in the
//! broker of a site, so that only its results cross the link.
//!
//! A `request` gives `records`, a `summary` or a `table`, as a sequence of items. `remote` carries the request one way and
//! each `item` the other. `bounds` explains ranges.

mod bounds;
mod item;
mod records;
pub mod remote;
mod request;
mod summary;
mod table;

pub use item::{Item, Sink};
pub use request::{Limits, Range, Read, Request, TableOptions};
pub(crate) use table::held_back_notes;

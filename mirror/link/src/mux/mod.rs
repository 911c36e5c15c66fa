//! Many byte streams on one connection. Either side can open them.
//!
//! * Each stream has its own window, so a reader that stops holds up no other stream.
//! * `pacer` limits the bytes in flight of the whole connection, so a backlog does not delay a command.
//! * A stream that breaks never looks like one that has ended.
//! * Reading never waits for writing, so two saturated sides cannot block each other.
//!
//! `state` has the protocol without any I/O, and `mux` has the task and the handles. docs/internals/edge-link.md says why
//! this is not a library.

mod frame;
#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod mux;
mod pacer;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use mux::{Mux, single};
pub(crate) use state::{Side, State, UnreadBudget};

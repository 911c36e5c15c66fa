//! Summaries: one row for each window of time and each group. `docs/internals/summaries.md` has the reasons.
//!
//! `plan` is what a query asks for, `groups` holds the unfinished rows, and `aggregate` is one cell of them. `windows`
//! decides when a row is finished while records still arrive.

mod aggregate;
mod groups;
mod plan;
#[cfg(test)]
mod tests;
mod windows;

pub(crate) use aggregate::Function;
pub use groups::{GroupKey, Groups, Reading};
pub(crate) use plan::Plan;
pub(crate) use windows::{Clocks, Stored, Windows};

//! Summaries: one row for each window of time and each group. `docs/internals/summaries.md` has the reasons.
//!
//! `plan` is what a query asks for, `groups` holds the unfinished rows, and `aggregate` is one cell of them, for which
//! `quantiles` and `counters` keep more than a number. `windows` decides when a row is finished while records still arrive.
//! `outdated` lists the rows that late records have changed, `marks` tells whether the source still has their records, and
//! `refusals` which rows of counters must stay as they are. `simple_plan` adds the records that take a shortcut.

mod aggregate;
mod counters;
mod groups;
mod marks;
mod outdated;
mod plan;
mod quantiles;
mod refusals;
mod rows;
mod simple_plan;
mod spans;
#[cfg(test)]
mod tests;
mod windows;

pub(crate) use aggregate::Function;
pub use counters::note_of_resets;
pub use groups::{GroupKey, Groups, Reading};
pub use outdated::Outdated;
pub(crate) use plan::{Column, Plan, Scratch};
pub use refusals::Refusals;
pub(crate) use simple_plan::SimplePlan;
pub(crate) use windows::{Clocks, Stored, Windows};

//! The runner of a broker's background work. The crate is not offered to other programs.
//!
//! A [`Job`] declares its name, its [`Owner`], what wakes it and its step. The [`Runner`] repeats the step, pauses after
//! a failure, cancels the job when its owner changes, counts its steps, and reports it to the check if it keeps failing.
//! `docs/internals/jobs.md` lists the jobs.
#![doc(hidden)]

#[cfg(feature = "test-hooks")]
mod failing;
mod job;
mod owner;
mod runner;
#[cfg(test)]
mod tests;
mod turn;

pub use job::{Job, Outcome};
pub use owner::{Owner, Wake, While};
pub use runner::{Audience, Runner, Totals};
pub use turn::{Next, Turn};

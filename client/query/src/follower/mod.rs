//! Follows topics and returns the rows of a query, with the state from which another follower can continue.
//!
//! `one` reads a single topic in the order of its times, and `many` reads any number of topics as their records arrive.

#[allow(clippy::module_inception, reason = "the file is named after the module's main type")]
mod follower;
mod many;
mod one;
mod source;
mod state;

pub use follower::{FollowError, Follower, WINDOW_BYTES_MAX};

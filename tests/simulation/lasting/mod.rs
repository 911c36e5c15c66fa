//! One fault stays in place, and every protocol at a healthy broker must go on within seconds.
//!
//! `story` runs a seed, and `fault` causes its fault. The clients are in `kafka` and `gateways`, and `ledger` knows how long
//! each of them has been waiting.

mod fault;
mod gateways;
mod kafka;
mod ledger;
mod story;

pub use story::run;

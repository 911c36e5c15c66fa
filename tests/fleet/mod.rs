//! Sites over the years, with real processes: machines are replaced, rolled back and restored, and clusters grow.

mod breaks;
mod classic;
mod finished;
mod growth;
mod lockouts;
pub mod setup;
mod truth;

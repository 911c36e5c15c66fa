//! A single broker has a small disk that fills, is filled by another program, slows down or stalls. MQTT must go on meanwhile.
//!
//! `story` runs a seed, and `devices` has the clients and what they have been promised.

mod devices;
mod story;

pub use story::run;

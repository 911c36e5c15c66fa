//! Tiered topics on real brokers. The simulation has the crashes at every step.

mod copies;
mod indexes;
mod lifecycle;
mod outages;
mod readers;
pub mod recovery;
pub mod setup;
mod twin;

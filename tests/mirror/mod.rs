//! Tests of the mirror, with two clusters as real processes.

mod clocks;
mod compacted;
mod copying;
pub mod data_loss;
mod differences;
mod failback;
mod faults;
mod kills;
mod ledger;
mod outages;
pub mod pair;
mod promotion;
mod reports;
mod slow_links;
mod sources;
mod transactions;

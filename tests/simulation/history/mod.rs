//! Simulates years of operation in which nobody chooses to lose a record: brokers come with other files, disks are lost,
//! clusters are restored, promoted and rolled back, and mistakes are undone. Then a month passes.
//!
//! `book` knows what the operator has chosen, and nothing of the brokers. `cluster` has the machines, `operator` the
//! commands, `disasters` the steps that replace a cluster, and `story` all others.

mod book;
mod cluster;
mod disasters;
mod operator;
mod story;

pub use story::run;

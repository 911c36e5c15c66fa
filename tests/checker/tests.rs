//! Each anomaly has a small history that must be flagged and a nearly identical one that must pass.

mod anomalies;
mod history;
mod property;
mod text;
mod timeline;
mod transactions;

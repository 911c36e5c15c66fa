//! Injects faults into real brokers under load, and verifies the history with the checker.
//!
//! A run is configured by `FAULTS_SEED`, `FAULTS_SECONDS`, `FAULTS_DISK` (`cut` makes `kill -9` a power cut) and
//! `FAULTS_RATE` (records per second for each of four producers). The history and report
//! are kept if the test fails, or in `FAULTS_DIR` if that is set.

mod one_broker;
mod run;
mod three_brokers;

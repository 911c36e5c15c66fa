//! Tests the topic reader against a seeded model of a topic that changes between any two requests.
//!
//! `log` is a partition, `world` changes the topic, `broker` serves it, `trial` reads it, and `check` has the rules.
//! `SEEDS=10000` runs more trials, and `SEED=7` repeats one. The longest test needs `--include-ignored`.

mod broker;
mod check;
mod log;
mod trial;
mod world;

//! The bridges to other MQTT brokers. `bridges` stores and starts them, and a `runner` keeps one connected with `dial`.

mod bridges;
mod dial;
mod past;
mod runner;

pub(crate) use bridges::Bridges;

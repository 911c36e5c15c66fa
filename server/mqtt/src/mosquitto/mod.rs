//! Reads a `mosquitto.conf`. `keys` classes its keys, `file` sorts its lines into sections, and `config`, `listener` and
//! `connection` interpret those.

mod config;
mod connection;
mod file;
mod keys;
mod listener;
#[cfg(test)]
mod tests;

pub use config::MosquittoConfig;
pub use connection::BridgeConfig;
pub use file::{Class, Finding};
pub use listener::{ListenerTls, MosquittoListener};

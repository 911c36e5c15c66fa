//! `tidemark log`: inspects and repairs the files of a stopped broker, without using the network.
//!
//! `directory` identifies and locks the directory, and `audit` checks it for `verify` and `repair`. The server's
//! modules `log` and `journal` define the file formats.

mod audit;
mod command;
mod directory;
mod dump;
mod repair;
mod verify;

pub(crate) use command::LogCommand;

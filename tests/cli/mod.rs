//! Runs the real binary's commands against a real broker, and on the files of a stopped one.

mod addresses;
mod consume;
mod guesses;
mod log_tools;
mod missed;
mod produce;
mod results;
mod server;
mod settings;
mod starts;
mod topic;
mod txn;

use crate::program::{broker, command, tidemark, tidemark_with, without_broker};

//! Runs a real broker on corrupt, missing or foreign files. It must name the file, the cause and the next step, serve
//! the intact data and lose nothing.

mod directories;
mod exits;
mod records;
mod refused;
mod served;

use crate::program::broker;

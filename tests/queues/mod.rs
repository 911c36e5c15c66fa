//! Share groups with real processes. The suite `differential` compares their protocol with Kafka's.

mod clusters;
mod commands;
mod dead_letters;
mod dead_records;
pub mod holds;
mod http;
mod losses;
mod members;
mod order;
pub mod worker;

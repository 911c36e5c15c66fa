//! Hostile and broken bytes over real sockets: the K rows of docs/bad-input.md, and kafka-protocol's attacks.
//!
//! Every case also holds: the process lives, its memory grows by less than 64 MiB, and a bystander's connection is
//! served.

mod attacks;
mod bad_input;
mod bystander;
mod flood;
mod frames;
mod groups;

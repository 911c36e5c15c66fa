//! Brokers whose disk is full or slow. Mounting and tracing need root.

mod full_disk;
mod setup;

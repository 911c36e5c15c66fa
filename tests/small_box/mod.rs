//! Brokers whose disk is full or slow, or whose memory is short. Mounting and tracing need root.

mod full_disk;
mod live;
#[cfg(target_os = "linux")]
mod memory;
mod setup;

//! Ports for brokers whose address must be known before they start, or must stay the same across a restart.

use std::{
    net::{Ipv4Addr, TcpListener},
    sync::atomic::{AtomicU32, Ordering},
};

/// The range is below the one from which the system assigns ports, so no socket that binds to port 0 can take one.
const FIRST_PORT: u32 = 10_000;
const PORT_COUNT: u32 = 10_000;
/// Test programs that run side by side begin at different ports.
const PROCESS_STRIDE: u32 = 613;

/// Returns free ports that no other test of this process has been given.
///
/// # Panics
/// If too few ports are free.
pub fn free_ports(count: usize) -> Vec<u16> {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let start = std::process::id() % PORT_COUNT * PROCESS_STRIDE;
    let next = |_| (FIRST_PORT + (start + TAKEN.fetch_add(1, Ordering::Relaxed)) % PORT_COUNT) as u16;
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let ports: Vec<_> = (0..PORT_COUNT).map(next).filter(is_free).take(count).collect();
    assert_eq!(ports.len(), count, "too few ports are free");
    ports
}

//! What all connections have received and sent since the start.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

#[derive(Default)]
pub(crate) struct Total(AtomicU64);

impl Total {
    pub fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

#[derive(Default)]
pub(crate) struct Direction {
    pub bytes: Total,
    pub packets: Total,
    pub messages: Total,
    pub payload_bytes: Total,
}

impl Direction {
    pub fn add_message(&self, payload: &[u8]) {
        self.messages.add(1);
        self.payload_bytes.add(payload.len());
    }
}

#[derive(Default)]
pub(crate) struct Totals {
    pub received: Direction,
    pub sent: Direction,
    pub dropped: Total,
    pub sockets: Total,
    pub connections: Total,
    pub expired_sessions: Total,
}

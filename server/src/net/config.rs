//! The limits for client connections.

use std::time::Duration;

/// Limits of all listeners together.
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// `socket.request.max.bytes`: the longest frame.
    pub request_bytes_max: usize,
    /// Bytes of all frames that are being read or handled.
    pub memory_bytes_max: usize,
    /// `max.connections`.
    pub connections_max: usize,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: usize,
    /// `max.connections.per.ip.overrides`: `host:connections`, separated by commas.
    pub connections_per_ip_overrides: String,
    /// `max.connection.creation.rate`: connections that all clients together may make in a second; more have to wait.
    pub connections_per_s: u32,
    /// Connections that one address may make in a second; loopback is not counted.
    pub connections_per_ip_per_s: u32,
    /// `connections.max.idle.ms`.
    pub idle_max: Duration,
    /// The time for the TLS handshake and the SASL exchange together.
    pub login_max: Duration,
    /// The timeout for the next KiB of a partial frame, or for the whole frame while memory is short.
    pub frame_max: Duration,
    /// How long a response may wait while the peer acknowledges none of its bytes.
    pub write_max: Duration,
    /// The time that pending responses get at shutdown.
    pub drain_max: Duration,
    /// The number of pending Produce responses at which a connection stops reading.
    pub pipelined_max: usize,
}

impl Default for NetConfig {
    fn default() -> Self {
        Self {
            request_bytes_max: 100 << 20,
            memory_bytes_max: 256 << 20,
            connections_max: 10_000,
            connections_per_ip_max: 500,
            connections_per_ip_overrides: String::new(),
            connections_per_s: i32::MAX.unsigned_abs(),
            connections_per_ip_per_s: 100,
            idle_max: Duration::from_secs(600),
            login_max: Duration::from_secs(10),
            frame_max: Duration::from_secs(30),
            write_max: Duration::from_secs(30),
            drain_max: Duration::from_secs(5),
            pipelined_max: 128,
        }
    }
}

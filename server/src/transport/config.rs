//! The limits and timeouts of connections between brokers.

use std::time::Duration;

use super::{identity::Lane, tls::PeerTls};

/// The longest request that a client of the smallest machine can send.
const LONG_BYTES: usize = 16 << 20;
/// Logs written before batches had a size limit may hold a batch of 256 MiB, which a new replica must receive.
const FRAME_BYTES_MAX: usize = 257 << 20;

/// Limits of all connections between this broker and others.
#[derive(Debug, Clone)]
pub struct TransportConfig {
    /// The longest body of a call or a response.
    pub frame_bytes_max: usize,
    /// Bytes of all long bodies that are being read or served, all connections together.
    pub memory_bytes_max: usize,
    /// Bytes that may wait to be sent to one broker on one lane; one call may always wait, whatever its length.
    pub queue_bytes_max: usize,
    /// The maximum number of pending calls per broker and lane, and of calls that one connection serves at once.
    pub calls_max: usize,
    /// A connection stops reading calls while this many response bytes wait to be sent.
    pub response_bytes_max: usize,
    /// The timeout for a blocked write or the oldest pending call on [`Lane::Append`]. Long calls get extra time.
    pub append_stall_max: Duration,
    /// The same timeout on [`Lane::Bulk`].
    pub bulk_stall_max: Duration,
    /// The timeout for connecting, and separately for the handshake.
    pub handshake_max: Duration,
    /// The timeout for the ping that is sent when another process claims the id of a connected broker.
    pub probe_max: Duration,
    /// The timeout for the next 128 KiB of a partial frame.
    pub frame_max: Duration,
    /// The timeout for a blocked write of responses.
    pub write_max: Duration,
    /// The backoff after the first failure. Each further failure doubles it.
    pub back_off_min: Duration,
    /// The longest backoff.
    pub back_off_max: Duration,
    /// Connections from other brokers; one broker has at most one per lane.
    pub connections_max: usize,
    /// The maximum number of connections with an incomplete handshake.
    pub handshakes_max: usize,
    /// Mutual TLS, if it is enabled.
    pub tls: Option<PeerTls>,
}

impl TransportConfig {
    /// Scales the memory limits to a machine with `total_bytes` of memory. The longest client request always fits.
    pub fn on_machine_of(total_bytes: u64) -> Self {
        let most = Self::default();
        let part = |part: u64, min: usize, max: usize| {
            usize::try_from(total_bytes / part).unwrap_or(usize::MAX).clamp(min, max)
        };
        Self {
            memory_bytes_max: part(8, 2 * LONG_BYTES, most.memory_bytes_max),
            queue_bytes_max: part(32, LONG_BYTES, most.queue_bytes_max),
            ..most
        }
    }

    pub(super) fn stall_max(&self, lane: Lane) -> Duration {
        match lane {
            Lane::Append | Lane::Ping => self.append_stall_max,
            Lane::Bulk => self.bulk_stall_max,
        }
    }
}

impl Default for TransportConfig {
    fn default() -> Self {
        Self {
            frame_bytes_max: FRAME_BYTES_MAX,
            memory_bytes_max: 256 << 20,
            queue_bytes_max: 64 << 20,
            calls_max: 16 * 1024,
            response_bytes_max: 16 << 20,
            append_stall_max: Duration::from_secs(3),
            bulk_stall_max: Duration::from_secs(30),
            handshake_max: Duration::from_secs(5),
            probe_max: Duration::from_secs(2),
            frame_max: Duration::from_secs(30),
            write_max: Duration::from_secs(30),
            back_off_min: Duration::from_millis(50),
            back_off_max: Duration::from_secs(1),
            connections_max: 2_000,
            tls: None,
            handshakes_max: 128,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_machines_use_smaller_peer_buffers() {
        let mib = |total_mib: u64| {
            let config = TransportConfig::on_machine_of(total_mib << 20);
            (config.memory_bytes_max >> 20, config.queue_bytes_max >> 20)
        };
        assert_eq!([64, 256, 512, 1024].map(mib), [(32, 16), (32, 16), (64, 16), (128, 32)]);
        assert_eq!([2048, 1 << 20].map(mib), [(256, 64); 2]);
    }
}

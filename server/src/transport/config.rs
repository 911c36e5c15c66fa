//! Limits of this room.

use std::time::Duration;

use super::{identity::Lane, tls::PeerTls};

/// The longest request that a client of the smallest machine can send.
const LONG_BYTES: usize = 16 << 20;
/// A log from before batches had a limit may hold one of 256 MiB, and a new replica needs that too.
const FRAME_BYTES_MAX: usize = 257 << 20;

/// Limits of all connections between this broker and others.
#[derive(Debug, Clone)]
pub struct TransportConfig {
    /// The longest body of a call or an answer.
    pub frame_bytes_max: usize,
    /// Bytes of all long bodies that are being read or served, all connections together.
    pub memory_bytes_max: usize,
    /// Bytes that may wait to be sent to one broker on one lane; one call may always wait, whatever its length.
    pub queue_bytes_max: usize,
    /// Calls to one broker on one lane without an answer yet; also how many one connection may have served at once.
    pub calls_max: usize,
    /// Bytes of answers that may wait to be sent before no more calls are read.
    pub answer_bytes_max: usize,
    /// How long a broker may take no byte, or leave the oldest call unanswered, on [`Lane::Append`]; a long call has more.
    pub append_stall_max: Duration,
    /// The same on [`Lane::Bulk`].
    pub bulk_stall_max: Duration,
    /// How long connecting, and the first words on a connection, may each take.
    pub handshake_max: Duration,
    /// How long an open connection may take to prove that its broker lives, once another process claims its id.
    pub probe_max: Duration,
    /// How long a frame that has begun may take for its next 128 KiB.
    pub frame_max: Duration,
    /// How long a caller may take none of the bytes of its answers.
    pub write_max: Duration,
    /// How long a broker is left alone after a first failure; doubled by each further one.
    pub back_off_min: Duration,
    /// The longest that a broker is left alone.
    pub back_off_max: Duration,
    /// Connections from other brokers; one broker has at most one per lane.
    pub connections_max: usize,
    /// Connections that have not said yet who they are.
    pub handshakes_max: usize,
    /// Mutual TLS, if it is enabled.
    pub tls: Option<PeerTls>,
}

impl TransportConfig {
    /// With as much memory for what goes and comes as a machine of `total_bytes` can spare beside its clients' requests, whose
    /// longest one has room everywhere.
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
            Lane::Append => self.append_stall_max,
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
            answer_bytes_max: 16 << 20,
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
    fn small_machines_hold_less_for_others() {
        let mib = |total_mib: u64| {
            let config = TransportConfig::on_machine_of(total_mib << 20);
            (config.memory_bytes_max >> 20, config.queue_bytes_max >> 20)
        };
        assert_eq!([64, 256, 512, 1024].map(mib), [(32, 16), (32, 16), (64, 16), (128, 32)]);
        assert_eq!([2048, 1 << 20].map(mib), [(256, 64); 2]);
    }
}

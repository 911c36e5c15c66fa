//! The settings of the transaction coordinator.

use crate::coordinator::Limits;

/// Broker-wide settings of the transaction coordinator, by Kafka's keys.
#[derive(Debug, Clone)]
pub struct TxnConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_max_ms: i32,
    /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`: the interval between checks for timeouts.
    pub abort_interval_ms: u64,
    /// `transactional.id.expiration.ms`: how long an idle id is kept.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`: the interval between checks for expired ids.
    pub expiry_interval_ms: u64,
    /// `message.max.bytes`: the maximum size of a record.
    pub batch_bytes_max: usize,
    /// `transaction.state.log.load.buffer.size`: bytes read at once while loading.
    pub load_buffer_bytes: usize,
    /// `request.timeout.ms`: how long a request waits for its write.
    pub commit_timeout_ms: u64,
    /// The memory limit for the transactional ids of one shard. Above it, the longest idle ids expire early.
    pub shard_bytes_max: usize,
}

impl Default for TxnConfig {
    fn default() -> Self {
        Self {
            timeout_max_ms: 900_000,
            abort_interval_ms: 10_000,
            id_expiration_ms: 7 * 24 * 3_600_000,
            expiry_interval_ms: 3_600_000,
            batch_bytes_max: 1_048_588,
            load_buffer_bytes: 5 << 20,
            commit_timeout_ms: 30_000,
            shard_bytes_max: 8 << 20,
        }
    }
}

impl TxnConfig {
    /// The limits for reading and writing `__transaction_state`.
    pub(super) fn limits(&self) -> Limits {
        let Self { commit_timeout_ms, batch_bytes_max, load_buffer_bytes, .. } = *self;
        Limits { commit_timeout_ms, batch_bytes_max, load_buffer_bytes }
    }
}

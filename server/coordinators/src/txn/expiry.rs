//! Expires transactional ids that have been idle for too long, and evicts the longest idle ones when a shard is full.
//! An id with an open transaction is never removed.

use std::sync::Arc;

use super::{
    error::TxnError,
    record,
    shard::{OperationContext, TxnShard, WriteContent, weight},
    transaction::Transaction,
};

/// The maximum number of tombstones in one batch.
const TOMBSTONES_MAX: usize = 1000;
/// An id that was used within this time is never evicted.
const IDLE_MS_MIN: i64 = 60_000;
/// The minimum time between two evictions.
const EVICTION_INTERVAL_MS: u64 = 1000;

impl TxnShard {
    /// Deletes the ids that have been idle for longer than the expiration time.
    pub(super) fn expire(&mut self, at: OperationContext<'_>, now_ms: i64) {
        let config = &at.config.config;
        self.expiry_ms = at.now.mono_ms + config.expiry_interval_ms;
        let until_ms = now_ms.saturating_sub(config.id_expiration_ms);
        let expired: Vec<Arc<str>> = self.idle_until(until_ms).map(|(id, _)| id.clone()).collect();
        if !expired.is_empty() {
            tracing::info!(
                partition = self.log.partition_index(),
                ids = expired.len(),
                "transactional ids have expired"
            );
            self.write_tombstones(&expired, at);
        }
    }

    fn idle_until(&self, until_ms: i64) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        let idle = self.by_id.iter().filter(|(_, entry)| !entry.is_changing && entry.transaction.state.is_idle());
        let idle = idle.map(|(id, entry)| (id, &entry.transaction));
        idle.filter(move |(_, transaction)| transaction.update_ms <= until_ms)
    }

    /// Makes space for a new id by evicting idle ones, so that a flood of unused ids displaces itself.
    ///
    /// # Errors
    /// Fails if too many ids may still be in use.
    pub(super) fn evict_for(&mut self, id: &str, at: OperationContext<'_>) -> Result<(), TxnError> {
        let max = at.config.config.shard_bytes_max;
        if self.bytes + id.len() <= max {
            return Ok(());
        }
        if self.next_eviction_ms <= at.now.mono_ms {
            self.next_eviction_ms = at.now.mono_ms + EVICTION_INTERVAL_MS;
            let idle = self.idle_until(at.now.wall_ms.saturating_sub(IDLE_MS_MIN));
            let mut idle: Vec<_> = idle
                .map(|(id, transaction)| {
                    (transaction.start_ms, transaction.update_ms, id.clone(), weight(id, transaction))
                })
                .collect();
            idle.sort_unstable();
            let mut freed = 0;
            let evict = |(_, _, id, bytes): (_, _, Arc<str>, usize)| {
                let is_removed = freed < max / 8;
                freed += bytes;
                is_removed.then_some(id)
            };
            let gone: Vec<Arc<str>> = idle.into_iter().map_while(evict).collect();
            let (partition, ids) = (self.log.partition_index(), gone.len());
            tracing::warn!(partition, ids, "too many transactional ids; evicting the longest idle ones");
            self.write_tombstones(&gone, at);
        }
        Err(TxnError::CoordinatorNotAvailable)
    }

    /// Writes tombstones; the ids are gone once these are committed.
    fn write_tombstones(&mut self, ids: &[Arc<str>], at: OperationContext<'_>) {
        for chunk in ids.chunks(TOMBSTONES_MAX) {
            let keys = chunk.iter().filter_map(|id| record::encode_key(id).ok());
            let records: Vec<_> = keys.map(|key| (key, None)).collect();
            if let Err(error) = self.log.append(at.now.wall_ms, &records, WriteContent::Forgotten(chunk.to_vec())) {
                tracing::warn!(%error, "failed to delete transactional ids; retrying later");
                return;
            }
            for id in chunk {
                if let Some(entry) = self.by_id.get_mut(id) {
                    entry.is_changing = true;
                }
            }
        }
    }

    /// Removes an id whose tombstone is committed.
    pub(super) fn forget(&mut self, id: &str) {
        if let Some(entry) = self.by_id.remove(id) {
            self.bytes = self.bytes.saturating_sub(weight(id, &entry.transaction));
        }
    }
}

//! Measures the use of quotas with leaky buckets.
//!
//! A bucket fills with each charge and drains at the quota's rate. It holds what Kafka's windows would allow at once.
//! The throttle time is the time that the excess needs to drain.

use std::{collections::HashMap, hash::BuildHasher, time::Duration};

use tidemark_system::Mutex;
use tokio::time::Instant;

use super::limits::{Quota, QuotaKind};

/// Clients choose their own ids, so the table needs a limit. Beyond it, new clients with equal quotas share a bucket.
const BUCKETS_MAX: usize = 10_000;
/// A full table is searched for drained buckets at most this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The periods over which rates are averaged.
#[derive(Debug, Clone, Copy)]
pub struct QuotaConfig {
    /// `quota.window.num`.
    pub windows: u32,
    /// `quota.window.size.seconds`.
    pub window_seconds: u32,
    /// `controller.quota.window.num`.
    pub mutation_windows: u32,
    /// `controller.quota.window.size.seconds`.
    pub mutation_window_seconds: u32,
}

impl Default for QuotaConfig {
    fn default() -> Self {
        Self { windows: 11, window_seconds: 1, mutation_windows: 11, mutation_window_seconds: 1 }
    }
}

/// The use of all quotas on this broker.
#[derive(Debug, Default)]
pub struct QuotaUsage {
    config: QuotaConfig,
    buckets: Mutex<Buckets>,
}

impl QuotaUsage {
    /// Starts with all quotas unused.
    pub fn new(config: QuotaConfig) -> Self {
        Self { config, buckets: Mutex::default() }
    }

    /// The amount that an idle client may use at once without being throttled.
    pub fn burst(&self, quota: &Quota) -> f64 {
        let (windows, seconds) = match quota.kind {
            QuotaKind::Mutations => (self.config.mutation_windows, self.config.mutation_window_seconds),
            _ => (self.config.windows.saturating_sub(1), self.config.window_seconds),
        };
        quota.per_second * f64::from(windows.saturating_mul(seconds).max(1))
    }

    /// Charges an amount, or refunds a negative one, and returns the throttle time in milliseconds.
    pub fn charge(&self, quota: &Quota, amount: f64) -> i32 {
        self.with_level(quota, |level| {
            *level = (*level + amount).max(0.0);
            self.throttle_ms(quota, *level)
        })
    }

    /// Charges an amount unless the quota is already exceeded.
    ///
    /// # Errors
    /// Returns the throttle time in milliseconds if nothing was charged.
    pub fn try_charge(&self, quota: &Quota, amount: f64) -> Result<(), i32> {
        self.with_level(quota, |level| match self.throttle_ms(quota, *level) {
            0 => {
                *level += amount;
                Ok(())
            }
            throttle_ms => Err(throttle_ms),
        })
    }

    fn throttle_ms(&self, quota: &Quota, level: f64) -> i32 {
        let seconds = ((level - self.burst(quota)) / quota.per_second).max(0.0);
        let seconds = match quota.kind {
            // As in Kafka, one slow request must not stop a client's heartbeats for long.
            QuotaKind::RequestTime | QuotaKind::Connections => seconds.min(self.config.window_seconds.max(1).into()),
            _ => seconds,
        };
        (seconds * 1000.0).ceil() as i32
    }

    fn with_level<T>(&self, quota: &Quota, update: impl FnOnce(&mut f64) -> T) -> T {
        let mut buckets = self.buckets.lock();
        let now = Instant::now();
        let bucket = buckets.find_or_insert(quota, now);
        *bucket = Bucket { level: bucket.level_at(now), per_second: quota.per_second, updated: now };
        update(&mut bucket.level)
    }
}

#[derive(Debug, Default)]
struct Buckets {
    /// The key is a keyed hash, because a client id can be 32 KiB long.
    by_hash: HashMap<u64, Bucket>,
    last_sweep: Option<Instant>,
}

impl Buckets {
    fn find_or_insert(&mut self, quota: &Quota, now: Instant) -> &mut Bucket {
        if self.by_hash.len() >= BUCKETS_MAX && self.last_sweep.is_none_or(|last| now - last >= SWEEP_INTERVAL) {
            self.by_hash.retain(|_, bucket| bucket.level_at(now) > 0.0);
            self.last_sweep = Some(now);
        }
        let mut key = self.by_hash.hasher().hash_one((quota.kind, &quota.shared_by));
        if self.by_hash.len() >= BUCKETS_MAX && !self.by_hash.contains_key(&key) {
            key = self.by_hash.hasher().hash_one((quota.kind, quota.per_second.to_bits()));
        }
        self.by_hash.entry(key).or_insert(Bucket { level: 0.0, per_second: quota.per_second, updated: now })
    }
}

#[derive(Debug)]
struct Bucket {
    level: f64,
    per_second: f64,
    updated: Instant,
}

impl Bucket {
    fn level_at(&self, now: Instant) -> f64 {
        (self.level - self.per_second * (now - self.updated).as_secs_f64()).max(0.0)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::metadata::EntityType;

    fn quota(kind: QuotaKind, client: usize) -> Quota {
        Quota { kind, per_second: 100.0, shared_by: vec![(EntityType::ClientId, client.to_string())] }
    }

    #[tokio::test(start_paused = true)]
    async fn the_excess_drains_at_the_rate_of_the_quota() {
        let (usage, produce) = (QuotaUsage::default(), quota(QuotaKind::Produce, 0));
        assert_eq!(usage.charge(&produce, 1000.0), 0);
        assert_eq!(usage.charge(&produce, 300.0), 3000);
        assert_eq!(usage.charge(&quota(QuotaKind::Produce, 1), 1000.0), 0);
        advance(Duration::from_secs(2)).await;
        assert_eq!(usage.try_charge(&produce, 500.0), Err(1000));
        advance(Duration::from_secs(1)).await;
        assert_eq!(usage.try_charge(&produce, 500.0), Ok(()));
        advance(Duration::from_secs(3600)).await;
        assert_eq!(usage.charge(&produce, 1100.0), 1000, "an idle client saves up one burst at most");
        assert_eq!(usage.charge(&quota(QuotaKind::RequestTime, 0), 1e6), 1000);
    }

    #[tokio::test(start_paused = true)]
    async fn new_client_ids_neither_grow_the_table_nor_erase_an_excess() {
        let usage = QuotaUsage::default();
        let charge = |client, amount| usage.charge(&quota(QuotaKind::Produce, client), amount);
        charge(0, 2000.0);
        for client in 1..BUCKETS_MAX + 50 {
            charge(client, 1.0);
        }
        assert_eq!(usage.buckets.lock().by_hash.len(), BUCKETS_MAX + 1);
        advance(SWEEP_INTERVAL).await;
        assert_eq!(charge(0, 0.0), 9000);
        assert_eq!(usage.buckets.lock().by_hash.len(), 1);
    }
}

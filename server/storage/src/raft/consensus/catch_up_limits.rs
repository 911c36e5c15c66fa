//! Limits the concurrency and rate of catch-up traffic to each broker.
//!
//! Without a limit, many Raft groups that catch up at once would saturate the link. Heartbeats and new records would be
//! delayed, and no copy would finish. `transfer` and `peer` send the data.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tidemark_system::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

use super::throttle::Throttle;
use crate::raft::node_id::NodeId;

/// The maximum number of concurrent snapshot transfers to one broker.
pub(super) const AT_ONCE: usize = 4;

/// The maximum number of catch-up appends in flight to one broker. At 256 KiB each, they delay other requests by less
/// than a second on a 10 Mbit/s link, and carry 200 MB/s at a round-trip time of 5 ms.
pub(super) const APPENDS_AT_ONCE: usize = 4;

/// The maximum snapshot rate to one broker in bytes per second, which leaves bandwidth for clients.
const PACE: u64 = 64 << 20;

/// The limits for one destination broker.
#[derive(Debug, Clone)]
struct Link {
    copies: Arc<Semaphore>,
    /// Throttled snapshots can take days, so they must not hold the permits of the others.
    throttled_copies: Arc<Semaphore>,
    appends: Arc<Semaphore>,
    /// The time at which the rate limit allows more data.
    free_at: Arc<Mutex<Option<Instant>>>,
}

/// The limits that all local Raft groups share, by destination broker.
#[derive(Debug, Default)]
pub(super) struct CatchUpLimits {
    links: Mutex<HashMap<i32, Link>>,
    /// The limits that an operator has set.
    pub throttle: Throttle,
}

impl CatchUpLimits {
    /// Waits for a permit to send a snapshot. Permits are granted in FIFO order.
    pub async fn turn(&self, to: NodeId, is_throttled: bool) -> Option<OwnedSemaphorePermit> {
        let Link { copies, throttled_copies, .. } = self.way(to);
        // The semaphores are never closed.
        (if is_throttled { throttled_copies } else { copies }).acquire_owned().await.ok()
    }

    /// Waits for a permit to send a catch-up append.
    pub async fn append_turn(&self, to: NodeId) -> Option<OwnedSemaphorePermit> {
        self.way(to).appends.acquire_owned().await.ok()
    }

    /// Waits until the rate limit allows `bytes` more.
    pub async fn pace(&self, to: NodeId, bytes: u64) {
        let until = {
            let way = self.way(to);
            let mut free_at = way.free_at.lock();
            let now = Instant::now();
            let until =
                free_at.map_or(now, |free_at| free_at.max(now)) + Duration::from_micros(bytes * 1_000_000 / PACE);
            *free_at = Some(until);
            until
        };
        sleep_until(until).await;
    }

    fn way(&self, to: NodeId) -> Link {
        let mut brokers = self.links.lock();
        let new = || Link {
            copies: Arc::new(Semaphore::new(AT_ONCE)),
            throttled_copies: Arc::new(Semaphore::new(AT_ONCE)),
            appends: Arc::new(Semaphore::new(APPENDS_AT_ONCE)),
            free_at: Arc::default(),
        };
        brokers.entry(to.broker()).or_insert_with(new).clone()
    }
}

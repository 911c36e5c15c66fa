//! Whose turn it is to fill a broker's logs, and how fast: groups that all have to bring a member there up to date would fill the way
//! to it, heartbeats and what clients write would wait, and no copy would come to an end. Not here: the copies themselves
//! (`transfer`, `peer`).

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

use crate::raft::node_id::NodeId;

/// Logs that are copied to one broker at once.
pub(super) const AT_ONCE: usize = 4;

/// Appends of old entries that are under way to one broker at once. At 256 KiB each, what comes behind them waits for less than a
/// second on a line of 10 Mbit/s; where an answer takes 5 ms they carry 200 MB/s.
pub(super) const APPENDS_AT_ONCE: usize = 4;

/// Bytes of copies to one broker in a second, so that clients do not notice.
const PACE: u64 = 64 << 20;

/// What goes to one broker.
#[derive(Debug, Clone)]
struct Way {
    copies: Arc<Semaphore>,
    appends: Arc<Semaphore>,
    /// When the pace allows more.
    free_at: Arc<Mutex<Option<Instant>>>,
}

/// What all groups of this broker fill, by the broker that it goes to.
#[derive(Debug, Default)]
pub(super) struct Copies(Mutex<HashMap<i32, Way>>);

impl Copies {
    /// Waits for a turn to copy a log, which lasts until the guard is dropped; who came first is first.
    pub async fn turn(&self, to: NodeId) -> Option<OwnedSemaphorePermit> {
        // it is never closed
        self.way(to).copies.acquire_owned().await.ok()
    }

    /// The same for an append of old entries.
    pub async fn append_turn(&self, to: NodeId) -> Option<OwnedSemaphorePermit> {
        self.way(to).appends.acquire_owned().await.ok()
    }

    /// Waits until so much more may have been copied.
    pub async fn pace(&self, to: NodeId, bytes: u64) {
        let until = {
            let way = self.way(to);
            let mut free_at = way.free_at.lock().unwrap_or_else(PoisonError::into_inner);
            let now = Instant::now();
            let until =
                free_at.map_or(now, |free_at| free_at.max(now)) + Duration::from_micros(bytes * 1_000_000 / PACE);
            *free_at = Some(until);
            until
        };
        sleep_until(until).await;
    }

    fn way(&self, to: NodeId) -> Way {
        let mut brokers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let new = || Way {
            copies: Arc::new(Semaphore::new(AT_ONCE)),
            appends: Arc::new(Semaphore::new(APPENDS_AT_ONCE)),
            free_at: Arc::default(),
        };
        brokers.entry(to.broker()).or_insert_with(new).clone()
    }
}

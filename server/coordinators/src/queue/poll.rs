//! Waits for records in several share partitions.

use std::sync::Arc;

use futures_util::future::select_all;
use tokio::time::{Instant, timeout_at};

use super::{Acquisition, Demand, QueueError, SharePartition};
use crate::{
    group::PartitionId,
    os::cached::when_cached,
    partition::{FetchParams, FetchWaiter},
};

/// The partitions of one fetch, in the order in which they are tried.
#[derive(Default)]
pub struct Poll(pub Vec<Arc<SharePartition>>);

impl Poll {
    /// Returns the partitions with records or with an error. If no record is wanted, it returns those that have some.
    pub async fn acquire(&self, demand: &mut Demand) -> Vec<(PartitionId, Result<Acquisition, QueueError>)> {
        let mut found = Vec::new();
        for queue in &self.0 {
            let result = match demand.records {
                1.. => queue.acquire(demand).await.map(|got| Some(got).filter(|got| !got.ranges.is_empty())),
                _ if demand.has_acquired => break,
                _ => queue.first_available().map(|offset| offset.map(|_| Acquisition::default())),
            };
            found.extend(result.transpose().map(|result| (queue.id(), result)));
        }
        found
    }

    /// Waits until a partition may have records or has ended. Returns false at the deadline.
    pub async fn wait(&self, deadline: Instant) -> bool {
        if self.0.is_empty() || Instant::now() >= deadline {
            return false;
        }
        tokio::task::coop::consume_budget().await;
        let woken = select_all(self.0.iter().map(|queue| Box::pin(queue.wakes_fetch.notified())));
        self.0.iter().any(|queue| queue.progress.borrow().ended.is_some()) || timeout_at(deadline, woken).await.is_ok()
    }

    /// Waits until the logs have this many bytes from their first available offsets on.
    pub async fn wait_for_bytes(&self, bytes: usize, deadline: Instant) {
        loop {
            let (mut missing, mut seen) = (bytes, Vec::new());
            for queue in &self.0 {
                seen.push(queue.partition.high_watermark());
                let Ok(available) = queue.first_available() else { return };
                if let Some(offset) = available {
                    let read = when_cached(|| queue.partition.fetch(&FetchParams::whole_batch(offset, missing))).await;
                    missing = read.map_or(0, |read| missing.saturating_sub(read.records.bytes.max(1)));
                }
            }
            let is_woken = match missing {
                0 => false,
                _ if missing == bytes => self.wait(deadline).await,
                _ => {
                    let waiter = FetchWaiter::new(missing);
                    self.0.iter().zip(seen).for_each(|(queue, seen)| queue.partition.watch(&waiter, seen));
                    waiter.wait(deadline).await
                }
            };
            if !is_woken {
                return;
            }
        }
    }
}

impl Drop for Poll {
    /// This fetch may have been woken for records that it has not taken. A look at the states wakes the next.
    fn drop(&mut self) {
        for queue in &self.0 {
            let _ = queue.with(|guarded, at| guarded.polled_ms = Some(at.now_ms));
        }
    }
}

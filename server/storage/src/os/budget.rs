//! The memory budget for request frames.
//!
//! All connections share it, and each peer address may use only a fraction, so that slow peers cannot block others. A
//! connection stops reading while it waits for memory.

use std::sync::Arc;

use tidemark_system::memory;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of one permit, so that any frame fits the semaphore's counters.
const UNIT_BYTES: usize = 1024;

/// One address may use the total budget divided by this.
const PART_OF_ONE: u32 = 4;

/// A memory budget. Clones share it.
#[derive(Debug, Clone)]
pub struct Budget {
    free: Arc<Semaphore>,
    units: u32,
    /// The total budget, if this is the share of one address.
    whole: Option<Arc<Budget>>,
}

/// Reserved memory, released on drop.
#[derive(Debug)]
pub struct Charge(#[allow(dead_code, reason = "held for its drop")] [Option<OwnedSemaphorePermit>; 2]);

impl Budget {
    /// Creates a budget of `bytes_max`, and of at least 1 KiB.
    pub fn new(bytes_max: usize) -> Self {
        let units = u32::try_from(bytes_max / UNIT_BYTES).unwrap_or(u32::MAX).max(1);
        Self { free: Arc::new(Semaphore::new(units as usize)), units, whole: None }
    }

    /// Creates the share of this budget for one address.
    pub fn part_of_one(&self) -> Self {
        let units = (self.units / PART_OF_ONE).max(1);
        Self { free: Arc::new(Semaphore::new(units as usize)), units, whole: Some(Arc::new(self.clone())) }
    }

    /// Reserves memory for a frame in FIFO order. A frame larger than the budget reserves all of it.
    ///
    /// Waiting for the total budget while holding the address's share cannot deadlock, because holders of the total
    /// wait for nothing else.
    pub async fn charge(&self, bytes: usize) -> Charge {
        let bytes = memory::cost(bytes);
        let own = self.acquire(bytes).await;
        let whole = match &self.whole {
            Some(whole) => whole.acquire(bytes).await,
            None => None,
        };
        Charge([own, whole])
    }

    async fn acquire(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX).min(self.units);
        // This fails only if the semaphore is closed, which never happens.
        self.free.clone().acquire_many_owned(units).await.ok()
    }

    /// Whether enough of the budget is free to keep idle buffers for reuse.
    pub fn has_headroom(&self) -> bool {
        let has_headroom = |budget: &Self| budget.free.available_permits() > budget.units as usize / 2;
        has_headroom(self) && self.whole.as_deref().is_none_or(has_headroom) && !memory::is_scarce()
    }

    /// The unreserved bytes.
    pub fn free_bytes(&self) -> usize {
        self.free.available_permits() * UNIT_BYTES
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_frame_waits_for_memory_and_an_oversized_one_takes_the_whole_budget() {
        let budget = Budget::new(10 * UNIT_BYTES);
        let first = budget.charge(6 * UNIT_BYTES).await;
        assert!(!budget.has_headroom());
        assert!(budget.charge(5 * UNIT_BYTES).now_or_never().is_none());
        drop(first);
        let giant = budget.charge(usize::MAX).await;
        assert_eq!(budget.free_bytes(), 0);
        drop(giant);
        assert!(budget.has_headroom());
    }

    #[tokio::test]
    async fn one_address_is_limited_to_its_share() {
        let budget = Budget::new(40 * UNIT_BYTES);
        let [one, other] = [budget.part_of_one(), budget.part_of_one()];
        let held = one.charge(usize::MAX).await;
        assert_eq!(budget.free_bytes(), 0, "a frame larger than the budget takes all of it, from any address");
        drop(held);
        let held = one.charge(10 * UNIT_BYTES).await;
        assert!(!one.has_headroom() && other.has_headroom() && budget.has_headroom());
        assert!(one.charge(1).now_or_never().is_none());
        let others = other.charge(10 * UNIT_BYTES).now_or_never();
        assert_eq!(budget.free_bytes(), 20 * UNIT_BYTES);
        drop((held, others));
        assert!(one.charge(10 * UNIT_BYTES).now_or_never().is_some());
        assert_eq!(budget.free_bytes(), 40 * UNIT_BYTES);
    }
}

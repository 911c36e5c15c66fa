//! A memory budget for large requests or responses. Small ones need no reservation, so they get through even if large
//! ones have used up the budget. While the memory of the process is scarce, all bytes count several times.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_system::{
    memory,
    shares::{Share, Shares},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{sleep, timeout},
};

/// The default size up to which no reservation is needed.
pub const FREE_BYTES: usize = 64 * 1024;
/// While a response is built, it is in memory both as fetched and as encoded.
const COPIES: usize = 2;
/// How long a request waits for a reservation.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// A budget is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("too many large requests or responses are in flight; retry, or use smaller ones")]
pub struct OutOfMemory;

/// A fixed number of bytes that requests reserve from. Clones share them.
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    bytes: u32,
    /// The size up to which no reservation is needed.
    exempt_bytes: usize,
    free: Arc<Semaphore>,
    shares: Shares,
    /// The tenant against whose part the reservations count.
    tenant: Option<Arc<str>>,
}

/// A part of the budget. It is released when dropped.
#[derive(Debug, Default)]
pub struct Reservation(Option<OwnedSemaphorePermit>, Option<Box<Share>>);

impl MemoryBudget {
    /// Creates a budget in which up to 64 KiB need no reservation.
    pub fn new(bytes: usize) -> Self {
        let bytes = u32::try_from(bytes.min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX);
        Self {
            bytes,
            exempt_bytes: FREE_BYTES,
            free: Arc::new(Semaphore::new(bytes as usize)),
            shares: Shares::default(),
            tenant: None,
        }
    }

    /// Returns the same budget for a tenant, which gets only a fair part of it.
    #[doc(hidden)]
    #[must_use]
    pub fn for_tenant(&self, tenant: Option<Arc<str>>) -> Self {
        Self { tenant, ..self.clone() }
    }

    /// Changes the size up to which no reservation is needed.
    pub fn exempting(self, exempt_bytes: usize) -> Self {
        Self { exempt_bytes, ..self }
    }

    /// Returns the size of the budget.
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Whether more than half of the budget is reserved.
    pub fn is_scarce(&self) -> bool {
        self.free.available_permits() < self.bytes as usize / 2
    }

    /// Reserves memory to build a response of `bytes`, but at most the whole budget.
    ///
    /// # Errors
    /// Not enough memory was released in time.
    pub async fn reserve(&self, bytes: usize) -> Result<Reservation, OutOfMemory> {
        let bytes = memory::cost(bytes);
        if bytes <= self.exempt_bytes {
            return Ok(Reservation::default());
        }
        let bytes = u32::try_from(bytes.saturating_mul(COPIES)).unwrap_or(u32::MAX).min(self.bytes);
        let reserving = async {
            let mut reservation = Reservation::default();
            while reservation.count(self, bytes as usize).is_err() {
                sleep(WAIT_MAX / 40).await;
            }
            reservation.0 = Some(Arc::clone(&self.free).acquire_many_owned(bytes).await.ok()?);
            Some(reservation)
        };
        timeout(WAIT_MAX, reserving).await.ok().flatten().ok_or(OutOfMemory)
    }
}

impl Reservation {
    /// Counts the new size against the part of the budget's tenant.
    fn count(&mut self, budget: &MemoryBudget, bytes: usize) -> Result<(), OutOfMemory> {
        if self.1.is_none() && bytes > 0 {
            self.1 = budget.tenant.clone().map(|tenant| Box::new(budget.shares.empty(tenant)));
        }
        let is_fair = self.1.as_mut().is_none_or(|share| share.resize(bytes, budget.free.available_permits()));
        is_fair.then_some(()).ok_or(OutOfMemory)
    }

    /// Attaches the reservation to `bytes` until the last of them has been sent.
    ///
    /// # Errors
    /// The bytes exceed the reservation, and the budget is used up.
    pub fn hold(mut self, budget: &MemoryBudget, bytes: Vec<u8>) -> Result<Bytes, OutOfMemory> {
        self.resize(budget, bytes.len())?;
        Ok(if bytes.len() <= budget.exempt_bytes {
            bytes.into()
        } else {
            Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
        })
    }

    /// Grows the reservation without waiting, so that it suffices to build a response of `bytes`.
    ///
    /// # Errors
    /// The budget is used up. The reservation keeps its size.
    pub fn cover(&mut self, budget: &MemoryBudget, bytes: usize) -> Result<(), OutOfMemory> {
        let held = self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if bytes <= budget.exempt_bytes { Ok(()) } else { self.resize(budget, bytes.saturating_mul(COPIES).max(held)) }
    }

    /// Releases what a response of `bytes` does not need.
    pub fn shrink(&mut self, budget: &MemoryBudget, bytes: usize) {
        let needed = if bytes <= budget.exempt_bytes { 0 } else { bytes.saturating_mul(COPIES) };
        if let Some(permit) = &mut self.0 {
            drop(permit.split(permit.num_permits().saturating_sub(needed)));
            let held = permit.num_permits();
            let _ = self.count(budget, held);
        }
    }

    /// Grows or shrinks the reservation without waiting. It never needs more than the whole budget.
    ///
    /// # Errors
    /// The budget is used up. The reservation keeps its size.
    pub fn resize(&mut self, budget: &MemoryBudget, bytes: usize) -> Result<(), OutOfMemory> {
        let held = self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        // What is reserved already does not become dearer, so shrinking never fails.
        let bytes = if bytes <= held { memory::cost(bytes).min(held) } else { memory::cost(bytes) };
        let needed = if bytes <= budget.exempt_bytes { 0 } else { bytes.min(budget.bytes as usize) };
        if held < needed {
            let more = u32::try_from(needed - held).map_err(|_| OutOfMemory)?;
            self.count(budget, needed)?;
            let Ok(more) = Arc::clone(&budget.free).try_acquire_many_owned(more) else {
                return self.count(budget, held).and(Err(OutOfMemory));
            };
            match &mut self.0 {
                Some(permit) => permit.merge(more),
                None => self.0 = Some(more),
            }
        } else if let Some(permit) = &mut self.0 {
            drop(permit.split(held - needed));
            self.count(budget, needed)?;
        }
        Ok(())
    }
}

struct ReservedBytes {
    bytes: Vec<u8>,
    _reservation: Reservation,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reservations_follow_their_bytes_and_share_one_limit() {
        let budget = MemoryBudget::new(1_000_000);
        let reservation = budget.reserve(900_000).await.unwrap();
        assert!(budget.reserve(200_000).await.is_err());
        assert!(budget.reserve(FREE_BYTES).await.is_ok());
        let bytes = reservation.hold(&budget, vec![1; 300_000]).unwrap();
        assert!(budget.reserve(400_000).await.is_err());
        let other = budget.reserve(350_000).await.unwrap();
        assert!(budget.reserve(100_000).await.is_err());
        let part = bytes.slice(299_999..);
        drop(bytes);
        assert!(budget.reserve(100_000).await.is_err());
        drop(part);
        assert!(budget.reserve(150_000).await.is_ok());
        // A small body releases the whole reservation.
        let small = other.hold(&budget, vec![1; 10]).unwrap();
        assert!(budget.reserve(5_000_000).await.is_ok());
        assert_eq!(small.len(), 10);
        // A body that exceeds its reservation extends it if possible.
        let grown = Reservation::default().hold(&budget, vec![1; 600_000]).unwrap();
        assert!(Reservation::default().hold(&budget, vec![1; 600_000]).is_err());
        drop(grown);
        assert!(Reservation::default().hold(&budget, vec![1; 2_000_000]).is_ok());
    }
}

//! A memory budget for large requests or responses. Small ones need no reservation, so they get through even if large
//! ones have used up the budget.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use crate::error::{Kind, Problem};

/// The default size up to which no reservation is needed.
pub(crate) const FREE_BYTES: usize = 64 * 1024;
/// While a response is built, it is in memory both as fetched and as encoded.
const COPIES: usize = 2;
/// How long a request waits for a reservation.
const PATIENCE: Duration = Duration::from_secs(2);

/// A fixed number of bytes that requests reserve from.
#[derive(Debug)]
pub(crate) struct Room {
    bytes: u32,
    /// The size up to which no reservation is needed.
    exempt_bytes: usize,
    free: Arc<Semaphore>,
}

/// A part of the budget. It is released when dropped.
#[derive(Debug, Default)]
pub(crate) struct Share(Option<OwnedSemaphorePermit>);

impl Room {
    pub(crate) fn new(bytes: usize) -> Self {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Self { bytes, exempt_bytes: FREE_BYTES, free: Arc::new(Semaphore::new(bytes as usize)) }
    }

    /// Changes the size up to which no reservation is needed.
    pub(crate) fn exempting(self, exempt_bytes: usize) -> Self {
        Self { exempt_bytes, ..self }
    }

    /// Reserves memory to build a response of `bytes`, but at most the whole budget.
    ///
    /// # Errors
    /// Not enough memory was released in time.
    pub(crate) async fn share(&self, bytes: usize) -> Result<Share, Problem> {
        if bytes <= self.exempt_bytes {
            return Ok(Share(None));
        }
        let bytes = u32::try_from(bytes.saturating_mul(COPIES)).unwrap_or(u32::MAX).min(self.bytes);
        match timeout(PATIENCE, Arc::clone(&self.free).acquire_many_owned(bytes)).await {
            Ok(Ok(permit)) => Ok(Share(Some(permit))),
            _ => Err(full()),
        }
    }
}

impl Share {
    /// Attaches the reservation to `bytes` until the last of them has been sent.
    ///
    /// # Errors
    /// The bytes exceed the reservation, and the budget is used up.
    pub(crate) fn hold(mut self, room: &Room, bytes: Vec<u8>) -> Result<Bytes, Problem> {
        self.resize(room, bytes.len())?;
        Ok(if bytes.len() <= room.exempt_bytes {
            bytes.into()
        } else {
            Bytes::from_owner(Held { bytes, _share: self })
        })
    }

    /// Grows or shrinks the reservation without waiting. It never needs more than the whole budget.
    ///
    /// # Errors
    /// The budget is used up. The reservation keeps its size.
    pub(crate) fn resize(&mut self, room: &Room, bytes: usize) -> Result<(), Problem> {
        let needed = if bytes <= room.exempt_bytes { 0 } else { bytes.min(room.bytes as usize) };
        let held = self.0.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if held < needed {
            let more = u32::try_from(needed - held).map_err(|_| full())?;
            let more = Arc::clone(&room.free).try_acquire_many_owned(more).map_err(|_| full())?;
            match &mut self.0 {
                Some(permit) => permit.merge(more),
                None => self.0 = Some(more),
            }
        } else if let Some(permit) = &mut self.0 {
            drop(permit.split(held - needed));
        }
        Ok(())
    }
}

fn full() -> Problem {
    Problem::new(Kind::Overloaded, "too many large requests or responses are in flight; retry, or use smaller ones")
}

struct Held {
    bytes: Vec<u8>,
    _share: Share,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn shares_are_held_by_the_bytes_and_bounded_together() {
        let room = Room::new(1_000_000);
        let share = room.share(900_000).await.unwrap();
        assert!(room.share(200_000).await.is_err());
        assert!(room.share(FREE_BYTES).await.is_ok());
        let bytes = share.hold(&room, vec![1; 300_000]).unwrap();
        assert!(room.share(400_000).await.is_err());
        let other = room.share(350_000).await.unwrap();
        assert!(room.share(100_000).await.is_err());
        let part = bytes.slice(299_999..);
        drop(bytes);
        assert!(room.share(100_000).await.is_err());
        drop(part);
        assert!(room.share(150_000).await.is_ok());
        // A small body releases the whole reservation.
        let small = other.hold(&room, vec![1; 10]).unwrap();
        assert!(room.share(5_000_000).await.is_ok());
        assert_eq!(small.len(), 10);
        // A body that exceeds its reservation extends it if possible.
        let grown = Share::default().hold(&room, vec![1; 600_000]).unwrap();
        assert!(Share::default().hold(&room, vec![1; 600_000]).is_err());
        drop(grown);
        assert!(Share::default().hold(&room, vec![1; 2_000_000]).is_ok());
    }
}

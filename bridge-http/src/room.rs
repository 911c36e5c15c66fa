//! A common room of bytes for what is large: each takes a share for as long as it is held, and there is no more than the
//! room. Small things need none, so they pass however many large ones are stuck.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use crate::error::{Kind, Problem};

/// What needs no share.
pub(crate) const FREE_BYTES: usize = 64 * 1024;
/// An answer under way lies in memory twice: as it was fetched and as it is written out.
const COPIES: usize = 2;
/// How long somebody waits for a share.
const PATIENCE: Duration = Duration::from_secs(2);

/// The room; its size is fixed.
#[derive(Debug)]
pub(crate) struct Room {
    bytes: u32,
    /// The size up to which no reservation is needed.
    exempt_bytes: usize,
    free: Arc<Semaphore>,
}

/// A share of it, given back when dropped.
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

    /// A share for making an answer of `bytes`, or the whole room where that is less; waits a while for it.
    ///
    /// # Errors
    /// None was given back in time.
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
    /// Bytes that hold what they need of the room until the last of them is sent.
    ///
    /// # Errors
    /// They need more than the share, and there is no more.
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
        // a small body gives all of it back
        let small = other.hold(&room, vec![1; 10]).unwrap();
        assert!(room.share(5_000_000).await.is_ok());
        assert_eq!(small.len(), 10);
        // one that outgrew its share takes more, if there is more
        let grown = Share::default().hold(&room, vec![1; 600_000]).unwrap();
        assert!(Share::default().hold(&room, vec![1; 600_000]).is_err());
        drop(grown);
        assert!(Share::default().hold(&room, vec![1; 2_000_000]).is_ok());
    }
}

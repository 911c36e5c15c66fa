//! Lets the large responses to clients inside a broker take turns. One new record can end the waits of a thousand readers at once.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use tidemark_system::{
    Mutex,
    memory::{self, Pool},
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::sleep,
};

const PAUSE: Duration = Duration::from_millis(100);
/// A caller that keeps a response for longer holds up no others.
const TURN_MAX: Duration = Duration::from_millis(250);

/// The size of a pool, and what is left of each. A crowd of [`Pace::WithMemory`] must not hold up the broker's own readers.
static POOLS: LazyLock<(usize, [Semaphore; 2])> = LazyLock::new(|| {
    let bytes = memory::share(Pool::Messages);
    (bytes, [bytes; 2].map(Semaphore::new))
});

/// When a client reads a large response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    AtOnce,
    InTurn,
    /// In its turn, and only if the process has memory to spare.
    WithMemory,
}

impl Pace {
    /// Waits until a response may be read. The turn lasts until the result is dropped.
    pub async fn turn(self, bytes: usize) -> Option<SemaphorePermit<'static>> {
        if self == Self::AtOnce {
            return None;
        }
        loop {
            let (all, left) = (POOLS.0, &POOLS.1[usize::from(self == Self::WithMemory)]);
            let turn = left.acquire_many(memory::cost(bytes).min(all) as u32).await.ok();
            if self == Self::InTurn || !memory::is_critical() {
                return turn;
            }
            drop(turn);
            while memory::is_critical() {
                sleep(PAUSE).await;
            }
        }
    }
}

struct Response {
    frame: Bytes,
    _turn: Arc<Mutex<Option<SemaphorePermit<'static>>>>,
}

impl AsRef<[u8]> for Response {
    fn as_ref(&self) -> &[u8] {
        &self.frame
    }
}

/// Lets a turn last until the response is dropped, so that the next one is read when the caller's copies show in the memory.
pub(super) fn attach(turn: SemaphorePermit<'static>, frame: Bytes) -> Bytes {
    let turn = Arc::new(Mutex::new(Some(turn)));
    let overdue = Arc::downgrade(&turn);
    crate::tasks::spawn(async move {
        sleep(TURN_MAX).await;
        drop(overdue.upgrade().and_then(|turn| turn.lock().take()));
    });
    Bytes::from_owner(Response { frame, _turn: turn })
}

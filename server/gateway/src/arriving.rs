//! The memory of large messages that have partly arrived. When it is used up, the senders take turns, so that each of them
//! finishes. A sender that has fallen silent makes way.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tidemark_system::{Mutex, memory};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, Sleep, sleep},
};

use crate::{MemoryBudget, Reservation};

/// So many senders may go beyond the budget.
const TURNS: usize = 2;
/// Such messages never wait, even if memory is scarce.
const TINY_BYTES: usize = 16 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A sender is given up if it waits this long for room.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// A sender is given up if it sends nothing for this long, while others wait.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What the connections of a protocol share.
#[doc(hidden)]
pub struct Arrivals {
    budget: MemoryBudget,
    small_bytes: usize,
    turns: Arc<Semaphore>,
    /// When a sender has last found no room.
    crowded_at: Mutex<Option<Instant>>,
}

/// Why a sender is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[doc(hidden)]
pub enum CrowdedOut {
    #[error("too many large messages are arriving at once; try again")]
    Waited,
    #[error("the client has stopped in the middle of a large message, and others need its memory")]
    Silent,
}

/// The part of one connection, while it has a large message.
pub(crate) struct Arrival {
    reservation: Reservation,
    turn: Option<OwnedSemaphorePermit>,
    pub waits_since: Option<Instant>,
    heard_at: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Arrivals {
    /// Messages of up to `small_bytes` wait only while memory is scarce.
    pub fn new(bytes: usize, small_bytes: usize) -> Arc<Self> {
        let (budget, turns) = (MemoryBudget::new(bytes).exempting(small_bytes), Semaphore::new(TURNS).into());
        Arc::new(Self { budget, small_bytes, turns, crowded_at: Mutex::default() })
    }

    pub(crate) fn is_small(&self, bytes: usize) -> bool {
        bytes <= TINY_BYTES || memory::cost(bytes) <= self.small_bytes
    }
}

impl Arrival {
    pub fn new() -> Self {
        let (reservation, turn, waits_since) = Default::default();
        Self { reservation, turn, waits_since, heard_at: Instant::now(), timer: Box::pin(sleep(SILENCE_MAX)) }
    }

    /// Resolves when a connection that holds `bytes` may read more.
    pub fn poll_room(
        &mut self,
        context: &mut Context<'_>,
        all: &Arrivals,
        bytes: usize,
    ) -> Poll<Result<(), CrowdedOut>> {
        while self.turn.is_none() && self.reservation.resize(&all.budget, bytes).is_err() {
            self.turn = all.turns.clone().try_acquire_owned().ok();
            if self.turn.is_some() {
                break;
            }
            let now = Instant::now();
            *all.crowded_at.lock() = Some(now);
            if now - *self.waits_since.get_or_insert(now) >= WAIT_MAX {
                return Poll::Ready(Err(CrowdedOut::Waited));
            }
            ready!(self.poll_pause(context, RETRY_PAUSE));
        }
        if self.waits_since.take().is_some() {
            self.note_input();
        }
        Poll::Ready(Ok(()))
    }

    pub fn note_input(&mut self) {
        self.heard_at = Instant::now();
    }

    /// Resolves when a sender that has sent nothing must make way.
    pub fn poll_silence(&mut self, context: &mut Context<'_>, all: &Arrivals) -> Poll<CrowdedOut> {
        const LOOK_EVERY: Duration = Duration::from_secs(1);
        while self.heard_at.elapsed() < SILENCE_MAX || all.crowded_at.lock().is_none_or(|at| at.elapsed() > LOOK_EVERY)
        {
            ready!(self.poll_pause(context, LOOK_EVERY));
        }
        Poll::Ready(CrowdedOut::Silent)
    }

    fn poll_pause(&mut self, context: &mut Context<'_>, pause: Duration) -> Poll<()> {
        self.timer.as_mut().reset(Instant::now() + pause);
        self.timer.as_mut().poll(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::future::join_all;
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;
    use crate::Buffered;

    const MESSAGE_BYTES: usize = 900_000;

    /// Sends so much of a message in a second, and returns the end of its reader.
    async fn transfer(all: &Arc<Arrivals>, bytes: usize) -> Option<CrowdedOut> {
        let (mut client, server) = duplex(64 << 10);
        let mut stream = Buffered::new(Box::new(server)).within(all.clone());
        let send = async {
            for _ in 0..10 {
                sleep(Duration::from_millis(100)).await;
                client.write_all(&vec![0; bytes / 10]).await.unwrap();
            }
            std::future::pending().await
        };
        let read = async {
            while stream.input.len() < MESSAGE_BYTES && poll_fn(|context| stream.poll_read(context)).await > 0 {}
            stream.crowded_out()
        };
        tokio::select! { end = send => end, end = read => end }
    }

    #[tokio::test(start_paused = true)]
    async fn every_sender_finishes_although_they_exceed_the_budget_and_some_fall_silent() {
        let all = Arrivals::new(2 << 20, 32 << 10);
        let silent = join_all([0; 4].map(|_| transfer(&all, MESSAGE_BYTES - 10_000)));
        let healthy = async {
            sleep(Duration::from_secs(120)).await;
            join_all([0; 40].map(|_| transfer(&all, MESSAGE_BYTES))).await
        };
        let began = Instant::now();
        let (silent, healthy) = tokio::join!(silent, healthy);
        assert_eq!((silent, healthy), (vec![Some(CrowdedOut::Silent); 4], vec![None; 40]));
        assert!((120..150).contains(&began.elapsed().as_secs()));
    }
}

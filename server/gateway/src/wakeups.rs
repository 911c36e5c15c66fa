//! What wakes a connection's task besides its stream. Both are much smaller than a channel or a timer for each cause.

use std::{
    pin::Pin,
    sync::atomic::{AtomicU8, Ordering},
    task::Context,
    time::Duration,
};

use futures_util::task::AtomicWaker;
use tokio::time::{Instant, Sleep, sleep};

/// Wakes a task and tells it why. The protocol gives the bits their meanings.
#[derive(Default)]
pub struct Flags(AtomicU8, AtomicWaker);

impl Flags {
    /// Sets bits.
    pub fn raise(&self, flag: u8) {
        if self.0.fetch_or(flag, Ordering::AcqRel) == 0 {
            self.1.wake();
        }
    }

    /// Returns and clears the bits.
    pub fn take(&self, context: &Context<'_>) -> u8 {
        self.1.register(context.waker());
        self.0.swap(0, Ordering::AcqRel)
    }
}

/// The one timer of a connection. It is moved only to earlier times, so most packets do not touch it.
pub struct Timer(Pin<Box<Sleep>>);

impl Timer {
    /// Creates a timer that fires after this time.
    pub fn new(first: Duration) -> Self {
        Self(Box::pin(sleep(first)))
    }

    /// Returns the time if the timer has fired, which can be before `next`. It is then set to `latest`, and the caller must
    /// poll again.
    pub fn poll_until(&mut self, context: &mut Context<'_>, next: Instant, latest: Instant) -> Option<Instant> {
        if next < self.0.deadline() {
            self.0.as_mut().reset(next);
        }
        self.0.as_mut().poll(context).is_ready().then(|| {
            self.0.as_mut().reset(latest);
            Instant::now()
        })
    }
}

//! Wakes a connection's task and tells it why. It is much smaller than a channel.

use std::{
    sync::atomic::{AtomicI64, AtomicU8, Ordering},
    task::Context,
};

use futures_util::task::AtomicWaker;

/// There may be something to send.
pub(crate) const WORK: u8 = 1;
/// The row that names the session's owner has changed.
pub(crate) const OWNER_CHANGED: u8 = 2;
/// The client has connected again.
pub(crate) const TAKEN_OVER: u8 = 4;
pub(crate) const STOPPING: u8 = 8;
/// The client's user was removed.
pub(crate) const USER_REMOVED: u8 = 16;

#[derive(Default)]
pub(crate) struct Signal {
    flags: AtomicU8,
    /// The epoch of the connection's claim, once it has one.
    pub epoch: AtomicI64,
    waker: AtomicWaker,
}

impl Signal {
    pub fn raise(&self, flag: u8) {
        if self.flags.fetch_or(flag, Ordering::AcqRel) == 0 {
            self.waker.wake();
        }
    }

    /// Returns and clears the flags.
    pub fn take(&self, context: &Context<'_>) -> u8 {
        self.waker.register(context.waker());
        self.flags.swap(0, Ordering::AcqRel)
    }
}

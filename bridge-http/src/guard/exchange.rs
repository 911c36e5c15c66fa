//! What the guard of a connection and the service behind it tell each other.

use std::{
    future::poll_fn,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures_util::task::AtomicWaker;

use super::Refusal;

/// One per connection.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    busy: AtomicBool,
    long_body: AtomicBool,
    /// The guard, where it was asked for more while an answer was under way.
    waits: AtomicWaker,
    refusal: OnceLock<Refusal>,
    client_ended: AtomicBool,
    /// A handler that waits for [`Self::client_ended`].
    handler: AtomicWaker,
}

impl Exchange {
    /// A head was handed on: no other one follows before [`Self::answered`].
    pub(super) fn begin(&self) {
        self.long_body.store(false, Ordering::Relaxed);
        self.busy.store(true, Ordering::Release);
    }

    /// Lets the body of the current request take any time. The timeouts then only limit pauses.
    pub(crate) fn allow_long_body(&self) {
        self.long_body.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_long_body(&self) -> bool {
        self.long_body.load(Ordering::Relaxed)
    }

    /// Whether an answer is under way.
    pub(super) fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire)
    }

    /// As [`Self::is_busy`]; if so, [`Self::answered`] wakes the task.
    pub(super) fn is_busy_until(&self, context: &Context<'_>) -> bool {
        if !self.is_busy() {
            return false;
        }
        self.waits.register(context.waker());
        self.is_busy()
    }

    /// The request that is handed on next stands for one that was refused.
    pub(super) fn refuse(&self, refusal: Refusal) {
        let _ = self.refusal.set(refusal);
        self.begin();
    }

    /// Why the request at hand is refused, if it is. Nothing follows a refusal.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.refusal.get().copied()
    }

    /// The last byte of the answer's body was taken.
    pub(crate) fn answered(&self) {
        self.busy.store(false, Ordering::Release);
        self.waits.wake();
    }

    /// The client sends no more, while its answer is under way.
    pub(super) fn end(&self) {
        if !self.client_ended.swap(true, Ordering::AcqRel) {
            self.handler.wake();
        }
    }

    /// Done when the client has closed its sending side. It may still read its answer, or it may be gone: TCP shows both alike.
    pub(crate) async fn client_ended(&self) {
        poll_fn(|context| {
            self.handler.register(context.waker());
            if self.client_ended.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

//! The state that a connection's guard shares with the request handlers.

use std::{
    future::poll_fn,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use axum::body::{Body, HttpBody};
use futures_util::{StreamExt, stream, task::AtomicWaker};
use tidemark_system::Mutex;
use tokio::time::Instant;

use super::Refusal;

/// One per connection.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    busy: AtomicBool,
    long_body: AtomicBool,
    body_outstanding: AtomicBool,
    /// Wakes the guard if it was polled during a response.
    waits: AtomicWaker,
    refusal: OnceLock<Refusal>,
    client_ended: AtomicBool,
    /// A handler that waits for [`Self::client_ended`].
    handler: AtomicWaker,
    idleness: Mutex<Idleness>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Idleness {
    #[default]
    Active,
    /// The connection waits for the first byte of a further request.
    Since(Instant),
    /// The connection must close as soon as it would wait for a request.
    Unwanted,
}

impl Exchange {
    /// Marks the start of a request. The next one is held back until [`Self::answered`].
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

    pub(super) fn set_body_outstanding(&self, is_outstanding: bool) {
        self.body_outstanding.store(is_outstanding, Ordering::Relaxed);
    }

    /// Notes when the handler reaches the end of a chunked body. hyper does not skip unread chunks that have arrived.
    pub(crate) fn watch_end(self: &Arc<Self>, body: Body) -> Body {
        if body.size_hint().exact().is_some() {
            return body;
        }
        let exchange = self.clone();
        Body::from_stream(body.into_data_stream().chain(stream::poll_fn(move |_| {
            exchange.set_body_outstanding(false);
            Poll::Ready(None)
        })))
    }

    /// Whether a response that begins now leaves a part of the request unread. hyper then closes the connection.
    pub(crate) fn abandons_body(&self) -> bool {
        self.body_outstanding.load(Ordering::Relaxed) && !self.has_long_body()
    }

    /// Whether a response is in progress.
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

    /// Marks the next request as the placeholder for a rejected one.
    pub(super) fn refuse(&self, refusal: Refusal) {
        let _ = self.refusal.set(refusal);
        self.begin();
    }

    /// The reason why the current request is rejected, if it is. No request follows a rejected one.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.refusal.get().copied()
    }

    /// Marks the end of the response body.
    pub(crate) fn answered(&self) {
        self.busy.store(false, Ordering::Release);
        self.waits.wake();
    }

    /// Marks a wait for the next request. Returns false if the connection must close instead, and otherwise wakes the
    /// task when it must.
    pub(super) fn may_idle(&self, context: &Context<'_>) -> bool {
        self.waits.register(context.waker());
        let mut idleness = self.idleness.lock();
        if *idleness == Idleness::Active {
            *idleness = Idleness::Since(Instant::now());
        }
        *idleness != Idleness::Unwanted
    }

    /// Marks the arrival of bytes of a request's head.
    pub(super) fn end_idling(&self) {
        let mut idleness = self.idleness.lock();
        if *idleness != Idleness::Unwanted {
            *idleness = Idleness::Active;
        }
    }

    pub(crate) fn idle_since(&self) -> Option<Instant> {
        if let Idleness::Since(since) = *self.idleness.lock() { Some(since) } else { None }
    }

    /// Asks the connection to close, unless it has had a request since then. One that is just arriving is still served.
    pub(crate) fn close_if_idle_since(&self, since: Instant) -> bool {
        let mut idleness = self.idleness.lock();
        let is_idle = *idleness == Idleness::Since(since);
        if is_idle {
            *idleness = Idleness::Unwanted;
            self.waits.wake();
        }
        is_idle
    }

    /// Records that the client has closed its sending side during a response.
    pub(super) fn end(&self) {
        if !self.client_ended.swap(true, Ordering::AcqRel) {
            self.handler.wake();
        }
    }

    /// Resolves when the client has closed its sending side. TCP does not show whether it still reads the response.
    pub(crate) async fn client_ended(&self) {
        poll_fn(|context| {
            self.handler.register(context.waker());
            if self.client_ended.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

//! Queues the responses of one connection in request order. `writer` sends them.

use std::{
    collections::VecDeque,
    future::poll_fn,
    task::{Context, Poll},
};

use tidemark_system::memory;
use tokio::time::Instant;

use super::close::Close;
use crate::{
    api::{Part, Reply, ReplyFuture, ReplyHeader},
    os::budget::Charge,
};

/// A response that is ready or still pending.
pub(super) struct QueuedResponse {
    pub(super) header: ReplyHeader,
    pub(super) api: usize,
    /// The time at which the request was completely received.
    pub(super) since: Instant,
    pub(super) state: State,
    /// The memory that the request still uses. It is released when the response has been sent.
    #[allow(dead_code, reason = "held for its drop")]
    pub(super) charge: Option<Charge>,
}

pub(super) enum State {
    Ready(Reply),
    Waiting { waiting: ReplyFuture, exclusive: bool },
}

impl State {
    fn held_bytes(&self) -> usize {
        let Self::Ready(reply) = self else { return 0 };
        reply.parts.iter().map(|part| if let Part::Bytes(bytes) = part { bytes.len() } else { 0 }).sum()
    }
}

/// The connection stops reading while its queued responses hold this much memory.
const HELD_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct ResponseQueue {
    /// Each entry has the size of the response if it was ready when it was queued, and otherwise 0.
    queue: VecDeque<(usize, QueuedResponse)>,
    held_bytes: usize,
}

impl ResponseQueue {
    pub(super) fn push(&mut self, response: QueuedResponse) {
        let held_bytes = response.state.held_bytes();
        self.held_bytes += held_bytes;
        self.queue.push_back((held_bytes, response));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether the connection may read another request.
    pub(super) fn may_read(&self, pipelined_max: usize) -> bool {
        self.queue.len() < pipelined_max && memory::cost(self.held_bytes) < HELD_BYTES_MAX && !self.is_exclusive()
    }

    /// Returns whether a pending request blocks further reads.
    pub(super) fn is_exclusive(&self) -> bool {
        matches!(self.queue.back(), Some((_, QueuedResponse { state: State::Waiting { exclusive: true, .. }, .. })))
    }

    /// Waits until the first response is ready.
    pub(super) async fn first_ready(&mut self) -> Result<(), Close> {
        poll_fn(|context| self.poll_first(context)).await
    }

    fn poll_first(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Close>> {
        let Some((_, response)) = self.queue.front_mut() else { return Poll::Pending };
        let State::Waiting { waiting, .. } = &mut response.state else { return Poll::Ready(Ok(())) };
        match waiting.as_mut().poll(context) {
            Poll::Ready(Ok(reply)) => {
                response.state = State::Ready(reply);
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Err(why)) => Poll::Ready(Err(Close::Handler(why))),
            Poll::Pending => Poll::Pending,
        }
    }

    /// Removes the first response if it is ready. Later responses are not polled, because they cannot be sent earlier.
    pub(super) async fn pop_ready(&mut self) -> Result<Option<(QueuedResponse, Reply)>, Close> {
        let ready = poll_fn(|context| Poll::Ready(self.poll_first(context))).await;
        match ready {
            Poll::Pending => Ok(None),
            Poll::Ready(Err(close)) => Err(close),
            Poll::Ready(Ok(())) => Ok(self.pop()),
        }
    }

    fn pop(&mut self) -> Option<(QueuedResponse, Reply)> {
        let (held_bytes, mut response) = self.queue.pop_front()?;
        self.held_bytes -= held_bytes;
        match &mut response.state {
            State::Ready(reply) => {
                let reply = std::mem::take(reply);
                Some((response, reply))
            }
            State::Waiting { .. } => None,
        }
    }
}

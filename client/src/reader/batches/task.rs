//! Runs each request of a [`BatchReader`](super::BatchReader) as a task. A reader may go unpolled for long, and a
//! request that stopped while it opens a shared connection would block all other users of the client.

use std::{
    panic::resume_unwind,
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::BoxFuture};
use tokio::task::JoinHandle;

use super::Outcome;
use crate::tasks;

/// Starts a request. Dropping the result cancels it.
pub(super) fn spawned(
    request: impl Future<Output = Vec<Outcome>> + Send + 'static,
) -> BoxFuture<'static, Vec<Outcome>> {
    Task(tasks::spawn(request)).boxed()
}

struct Task(JoinHandle<Vec<Outcome>>);

impl Future for Task {
    type Output = Vec<Outcome>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.poll_unpin(context).map(|done| match done {
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            // Only a runtime that stops can cancel the task.
            done => done.unwrap_or_default(),
        })
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

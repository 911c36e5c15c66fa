//! What decides whether this broker runs a job, and what wakes the job.

use std::future::pending;

use futures_util::{FutureExt, future::BoxFuture};
use tokio::sync::{Notify, watch};

/// A source of changes.
pub trait Wake: Send {
    /// Resolves if there has been a change since the last time. The future must be safe to cancel.
    fn wait(&mut self) -> BoxFuture<'_, ()>;
}

impl<T: Send + Sync> Wake for watch::Receiver<T> {
    fn wait(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if self.changed().await.is_err() {
                pending().await
            }
        })
    }
}

impl Wake for &Notify {
    fn wait(&mut self) -> BoxFuture<'_, ()> {
        self.notified().boxed()
    }
}

/// Chooses the brokers that run a job.
pub trait Owner: Send {
    /// Resolves when this broker has the job.
    fn take(&mut self) -> BoxFuture<'_, ()>;
    /// Resolves when it has lost it.
    fn lost(&mut self) -> BoxFuture<'_, ()>;
    /// Is called after the job has ended here.
    fn give_up(&mut self) -> BoxFuture<'_, ()>;
}

/// The owner is each broker on which a condition holds, such as the one that leads a topic.
pub struct While<'a> {
    changes: Box<dyn Wake + 'a>,
    holds: Box<dyn Fn() -> bool + Send + 'a>,
}

impl<'a> While<'a> {
    /// The condition is tested after each of the changes.
    pub fn new(changes: impl Wake + 'a, holds: impl Fn() -> bool + Send + 'a) -> Self {
        Self { changes: Box::new(changes), holds: Box::new(holds) }
    }

    async fn until(&mut self, wanted: bool) {
        while (self.holds)() != wanted {
            self.changes.wait().await;
        }
    }
}

impl Owner for While<'_> {
    fn take(&mut self) -> BoxFuture<'_, ()> {
        self.until(true).boxed()
    }

    fn lost(&mut self) -> BoxFuture<'_, ()> {
        self.until(false).boxed()
    }

    fn give_up(&mut self) -> BoxFuture<'_, ()> {
        async {}.boxed()
    }
}

//! Work that one broker of a cluster does at a time. It is claimed like a session, so only brokers that can do it compete.

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_jobs::{Owner, Wake};
use tokio::time::sleep;

use super::{Claim, SessionStore};

const PRINCIPAL: &str = "Duty:";
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Duty<'a> {
    store: &'a Arc<SessionStore>,
    name: &'a str,
    claim: Option<Claim>,
    is_lost: bool,
}

impl<'a> Duty<'a> {
    pub fn new(store: &'a Arc<SessionStore>, name: &'a str) -> Self {
        Self { store, name, claim: None, is_lost: false }
    }

    pub fn is_elsewhere(store: &SessionStore, name: &str) -> bool {
        store.is_elsewhere(PRINCIPAL, name)
    }

    fn is_free(&self) -> bool {
        let services = &self.store.services;
        let broker = &services.cluster.broker;
        let is_ready = broker.is_upgraded() && !broker.is_restoring() && !services.is_stopping.load(Ordering::Relaxed);
        is_ready && !Self::is_elsewhere(self.store, self.name)
    }

    async fn acquire(&mut self) {
        let store = self.store;
        let mut metadata = store.services.cluster.broker.changes();
        let mut rows = store.table.subscribe();
        loop {
            while !self.is_free() {
                futures_util::future::select(metadata.wait(), rows.wait()).await;
                // The rows change with every session.
                sleep(PAUSE / 4).await;
            }
            if store.table.refresh().await.is_ok() && self.is_free() {
                let _opening = store.services.opening.read().await;
                let mut claim = store.enter(PRINCIPAL, self.name).await;
                if claim.acquire_if_free().await.is_ok() {
                    self.claim = Some(claim);
                    return;
                }
            }
            sleep(PAUSE).await;
        }
    }
}

impl Owner for Duty<'_> {
    /// Waits until no other running broker has the duty, and takes it.
    fn take(&mut self) -> BoxFuture<'_, ()> {
        self.acquire().boxed()
    }

    /// Resolves when another broker has taken the duty, or when this one stops or changes its rules.
    fn lost(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(poll_fn(|context| {
            self.is_lost |= self
                .claim
                .as_mut()
                .is_none_or(|claim| claim.poll_signal(context).and_then(Claim::check_flags).is_err());
            if self.is_lost { Poll::Ready(()) } else { Poll::Pending }
        }))
    }

    /// Also leaves a broker that has asked for the duty the time to take it.
    fn give_up(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Some(claim) = self.claim.take() {
                // After a failure, the row is removed like that of any session without a connection.
                let _ = claim.release(None).await;
            }
            if std::mem::take(&mut self.is_lost) {
                sleep(PAUSE).await;
            }
        })
    }
}

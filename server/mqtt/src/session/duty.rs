//! Work that one broker of a cluster does at a time. It is claimed like a session, so only brokers that can do it compete.

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use tokio::time::sleep;

use super::{Claim, SessionStore};

const PRINCIPAL: &str = "Duty:";
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Duty {
    claim: Claim,
    has_ended: bool,
}

impl Duty {
    pub fn is_elsewhere(store: &SessionStore, name: &str) -> bool {
        store.is_elsewhere(PRINCIPAL, name)
    }

    /// Waits until no other running broker has the duty, and takes it.
    pub async fn take(store: &Arc<SessionStore>, name: &str) -> Self {
        let services = &store.services;
        loop {
            let is_free = || !Self::is_elsewhere(store, name) && !services.is_stopping.load(Ordering::Relaxed);
            let is_ready = services.cluster.broker.is_upgraded() && !services.cluster.broker.is_restoring();
            if is_ready && is_free() && store.table.refresh().await.is_ok() && is_free() {
                let _opening = services.opening.read().await;
                let mut claim = store.enter(PRINCIPAL, name).await;
                if claim.acquire().await.is_ok() {
                    return Self { claim, has_ended: false };
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Resolves when another broker has taken the duty, or when this one stops or changes its rules.
    pub async fn ended(&mut self) {
        poll_fn(|context| {
            self.has_ended |= self.claim.poll_signal(context).and_then(Claim::check_flags).is_err();
            if self.has_ended { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Also leaves a broker that has asked for the duty the time to take it.
    pub async fn give_up(self) {
        // After a failure, the row is removed like that of any session without a connection.
        let _ = self.claim.release(None).await;
        if self.has_ended {
            sleep(PAUSE).await;
        }
    }
}

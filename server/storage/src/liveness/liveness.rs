//! Publishes the view, and lets the parts of a broker wait for its changes.

use std::{sync::Arc, time::Duration};

use tidemark_system::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::view::{Peer, Route, Standing, View};

/// A change waits this long for a broker that has just returned.
const DOUBT_WAIT: Duration = Duration::from_secs(5);
const DOUBT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A handle to the current view. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Liveness {
    views: watch::Sender<Arc<View>>,
    confirmed_until: Arc<Mutex<Option<Instant>>>,
}

impl Liveness {
    /// Returns the current view.
    pub fn view(&self) -> Arc<View> {
        self.views.borrow().clone()
    }

    /// Returns the standing of this broker.
    pub fn own(&self) -> Standing {
        self.views.borrow().own
    }

    /// Returns what is known about another broker.
    pub fn peer(&self, id: i32) -> Peer {
        self.views.borrow().peer(id)
    }

    /// Subscribes to the view, which changes only with a fault or with the members of the cluster.
    pub fn follow(&self) -> watch::Receiver<Arc<View>> {
        self.views.subscribe()
    }

    /// Whether this broker's clients may have gone to others. Right after a freeze, the view does not know that yet.
    pub fn may_be_given_up(&self) -> bool {
        let view = self.view();
        let is_old = self.confirmed_until.lock().is_some_and(|until| until < Instant::now());
        view.is_given_up || is_old && view.peers.values().any(Peer::is_connected)
    }

    /// Whether this broker is given up. Right after a freeze, this waits until the view knows.
    pub async fn is_given_up(&self) -> bool {
        self.await_certainty(|view| view.is_given_up).await;
        self.view().is_given_up
    }

    /// Waits for a few seconds at most until this broker is certainly not given up, or `suffices` holds.
    async fn await_certainty(&self, suffices: impl Fn(&View) -> bool) {
        let began = Instant::now();
        while self.may_be_given_up() && !suffices(&self.view()) && began.elapsed() < DOUBT_WAIT {
            sleep(DOUBT_POLL_INTERVAL).await;
        }
    }

    /// Makes a change for a client, and drops it when this broker is impaired or given up. The client then repeats it at
    /// another broker, and this one must not finish it after the fault. `left` resolves when the client has left, which
    /// counts only while the request may have waited through a freeze.
    pub async fn unless_given_up<T>(
        &self,
        left: impl Future<Output = ()>,
        change: impl Future<Output = T>,
    ) -> Option<T> {
        let guarded = async {
            tokio::select! {
                biased;
                () = self.await_certainty(|_| false) => {}
                () = left => return None,
            }
            tokio::select! {
                biased;
                () = self.until(|view| view.is_given_up) => None,
                made = change => Some(made),
            }
        };
        tokio::select! {
            biased;
            () = self.until(|view| view.own.impairment.is_some()) => None,
            made = guarded => made,
        }
    }

    /// Takes note that the view has a report of another broker, which cannot miss this one before `until`.
    pub fn confirm(&self, until: Instant) {
        let mut known = self.confirmed_until.lock();
        *known = known.max(Some(until));
    }

    /// Replaces the view.
    pub fn publish(&self, view: View) {
        self.views.send_replace(Arc::new(view));
    }

    /// Resolves when a condition holds, which may be at once.
    pub fn until<F: FnMut(&View) -> bool + Send>(&self, mut holds: F) -> impl Future<Output = ()> + Send + use<F> {
        let views = self.views.clone();
        async move {
            // This cannot fail, because the future owns a sender.
            let _ = views.subscribe().wait_for(|view| holds(view)).await;
        }
    }

    /// Resolves when a condition turns true. If it holds now, it must first become false.
    pub fn until_next<F: Fn(&View) -> bool + Send>(&self, holds: F) -> impl Future<Output = ()> + Send + use<F> {
        let mut held = holds(&self.views.borrow());
        self.until(move |view| {
            let held_before = std::mem::replace(&mut held, holds(view));
            held && !held_before
        })
    }

    /// Resolves when the way that now leads to a broker carries no bytes any more.
    pub fn until_route_breaks(&self, id: i32) -> impl Future<Output = ()> + Send + use<> {
        let taken = self.peer(id).route;
        self.until(move |view| match (taken, view.peer(id).route) {
            (_, Route::Silent) => true,
            (Route::Via(other), Route::Direct) => view.peer(other).route != Route::Direct,
            (_, route) => route != taken,
        })
    }

    /// Resolves when a request that is sent to a broker now should be given up. Later requests may reach an impaired
    /// broker, because it still serves the partitions that have no other replica.
    pub fn until_given_up(&self, id: i32) -> impl Future<Output = ()> + Send + use<> {
        let broken = self.until_route_breaks(id);
        let impaired = self.until_next(move |view| view.peer(id).is_impaired());
        async move {
            tokio::select! {
                biased;
                () = broken => {}
                () = impaired => {}
            }
        }
    }
}

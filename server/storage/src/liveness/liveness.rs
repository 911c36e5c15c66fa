//! Publishes the view, and lets the parts of a broker wait for its changes.

use std::{ops::Range, sync::Arc, time::Duration};

use tidemark_system::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::view::{Peer, Route, Standing, View};

/// A change waits this long for a broker that has just returned.
const DOUBT_WAIT: Duration = Duration::from_secs(5);
const DOUBT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A handle to the current view. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Liveness {
    views: watch::Sender<Arc<View>>,
    /// The time in which no request can have waited through a pause of this process.
    steady: Arc<Mutex<Option<Range<Instant>>>>,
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

    /// Whether this broker's clients may have gone to others. After a pause of this process they may have done so even if no
    /// broker has missed it, and their old requests are read before any news.
    pub fn may_be_given_up(&self) -> bool {
        let is_steady = self.steady.lock().as_ref().is_none_or(|steady| steady.contains(&Instant::now()));
        let view = self.views.borrow();
        view.is_given_up || !is_steady && view.is_active()
    }

    /// Makes a change for a client, and drops it when this broker is impaired or given up. The client then repeats it at
    /// another broker, and this one must not finish it after the fault. `left` resolves when the client has left, which
    /// counts only while the request may have waited through a freeze.
    pub async fn unless_given_up<T>(
        &self,
        left: impl Future<Output = ()>,
        change: impl Future<Output = T>,
    ) -> Option<T> {
        let doubt = timeout(DOUBT_WAIT, async {
            while self.may_be_given_up() {
                sleep(DOUBT_POLL_INTERVAL).await;
            }
        });
        let guarded = async {
            tokio::select! {
                biased;
                _ = doubt => {}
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

    /// Takes note that this process runs. If that was last noted over a lease ago, it has paused, and is in doubt for a lease.
    pub fn note_running(&self, lease: Duration) {
        let (now, mut steady) = (Instant::now(), self.steady.lock());
        let since = steady.take().map_or(now, |known| if now < known.end { known.start } else { now + lease });
        *steady = Some(since..now + lease);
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

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_in_doubt_at_once_and_for_a_lease_though_nobody_has_missed_it() {
        let liveness = Liveness::default();
        liveness.publish(View { peers: [(2, Peer::default())].into(), ..View::default() });
        for (gap_ms, is_in_doubt) in [(0, false), (900, false), (1100, true), (900, true), (200, false)] {
            sleep(Duration::from_millis(gap_ms)).await;
            assert_eq!(liveness.may_be_given_up(), is_in_doubt);
            liveness.note_running(LEASE);
            assert_eq!(liveness.may_be_given_up(), is_in_doubt);
        }
    }
}

//! Publishes the view, and lets the parts of a broker wait for its changes.

use std::{future::poll_fn, ops::Range, pin::pin, sync::Arc, task::Poll, time::Duration};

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
    /// Work that lies within this time has met no pause of this process, and no view in which the broker was given up.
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

    /// Whether a client that began something at `begun` may have gone to another broker. After a pause of this process it may
    /// have done so even if no broker has missed this one, and its old request is read before any news.
    pub fn may_be_given_up_since(&self, begun: Instant) -> bool {
        let view = self.view();
        let covers = |steady: &Range<Instant>| steady.start <= begun && Instant::now() < steady.end;
        view.is_given_up || view.is_active() && !self.steady.lock().as_ref().is_none_or(covers)
    }

    /// Resolves when a client that begins something now may have given it up. A pause wakes nothing, so the task that does the
    /// work must poll this before each step.
    pub fn until_in_doubt(&self) -> impl Future<Output = ()> + Send + use<> {
        let (own, begun) = (self.clone(), Instant::now());
        async move {
            let mut given_up = pin!(own.until(|view| view.is_given_up));
            poll_fn(
                |task| if own.may_be_given_up_since(begun) { Poll::Ready(()) } else { given_up.as_mut().poll(task) },
            )
            .await;
        }
    }

    /// Holds a change back while it may have waited through a freeze, so that the end of its connection can arrive first.
    /// An impaired broker does not wait, because its clients must try another.
    async fn outlast_doubt(&self) {
        let doubt = async {
            while self.may_be_given_up_since(Instant::now()) && self.own().impairment.is_none() {
                sleep(DOUBT_POLL_INTERVAL).await;
            }
        };
        let _ = timeout(DOUBT_WAIT, doubt).await;
    }

    /// Makes a change for a client, and drops it when this broker is impaired or may be given up. The client then repeats it at
    /// another broker, and this one must not finish it after the fault. `left` resolves when the client has left, which
    /// counts only while the request may have waited through a freeze. The change must not hand its steps to another task.
    pub async fn unless_given_up<T>(
        &self,
        left: impl Future<Output = ()>,
        change: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            () = self.outlast_doubt() => {}
            () = left => return None,
        }
        tokio::select! {
            biased;
            () = self.until(|view| view.own.impairment.is_some()) => None,
            () = self.until_in_doubt() => None,
            made = change => Some(made),
        }
    }

    /// Takes note that this process runs. If that was last noted over a lease ago, it has paused, and is in doubt for a lease.
    /// The judge measures pauses too, but only at its next tick, and a woken broker reads requests before that.
    pub fn note_running(&self, lease: Duration) {
        let (now, mut steady) = (Instant::now(), self.steady.lock());
        let since = steady.take().map_or(now, |known| if now < known.end { known.start } else { now + lease });
        *steady = Some(since..now + lease);
    }

    /// Replaces the view.
    pub fn publish(&self, view: View) {
        if self.view().is_given_up
            && let Some(steady) = &mut *self.steady.lock()
        {
            steady.start = steady.start.max(Instant::now());
        }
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
    use std::future::pending;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    const LEASE: Duration = Duration::from_secs(1);

    fn view(is_given_up: bool) -> View {
        View { is_given_up, peers: [(2, Peer::default())].into(), ..View::default() }
    }

    fn in_a_cluster() -> Liveness {
        let liveness = Liveness::default();
        liveness.note_running(LEASE);
        liveness.publish(view(false));
        liveness
    }

    async fn run_for(liveness: &Liveness, leases: u32) {
        for _ in 0..leases * 4 {
            sleep(LEASE / 4).await;
            liveness.note_running(LEASE);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_is_in_doubt_at_once_and_for_a_lease_though_nobody_has_missed_it() {
        let liveness = in_a_cluster();
        for (gap_ms, is_in_doubt) in [(0, false), (900, false), (1100, true), (900, true), (200, false)] {
            sleep(Duration::from_millis(gap_ms)).await;
            assert_eq!(liveness.may_be_given_up_since(Instant::now()), is_in_doubt);
            liveness.note_running(LEASE);
            assert_eq!(liveness.may_be_given_up_since(Instant::now()), is_in_doubt);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_takes_no_step_after_a_pause_however_late_it_wakes() {
        for (pause, leases_after, made) in [(LEASE / 2, 3, Some(())), (LEASE * 2, 0, None), (LEASE * 2, 3, None)] {
            let (liveness, (wake, woken)) = (in_a_cluster(), oneshot::channel());
            let mut change = pin!(liveness.unless_given_up(pending(), async { woken.await.unwrap() }));
            assert_eq!(change.as_mut().now_or_never(), None);
            sleep(pause).await;
            run_for(&liveness, leases_after).await;
            wake.send(()).unwrap();
            assert_eq!(change.await, made);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_began_before_the_broker_returned_stays_in_doubt() {
        let (liveness, before) = (in_a_cluster(), Instant::now());
        liveness.publish(view(true));
        run_for(&liveness, 1).await;
        liveness.publish(view(false));
        assert!(liveness.may_be_given_up_since(before) && !liveness.may_be_given_up_since(Instant::now()));
    }
}

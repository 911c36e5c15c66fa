//! One proxied connection, its two endpoints and the current condition of their link.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use tokio::sync::watch;

use super::{
    connection_owner::owner,
    network::{Condition, Links, OUTSIDE},
};

/// The value of [`Call::requested`] before the first lookup.
const NEVER: u64 = u64::MAX;

/// The way bytes go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    /// From the caller to the broker.
    Forward,
    /// From the broker to the caller.
    Back,
}

/// One connection.
#[derive(Debug)]
pub(super) struct Call {
    peer: SocketAddr,
    /// The calling node. It is looked up only when needed, because that takes tens of milliseconds on a machine with
    /// many sockets and could make brokers time out.
    from: AtomicUsize,
    /// The version of the process table at the last lookup. A broker may connect before its process id is known.
    requested: AtomicU64,
    to: usize,
    links: watch::Receiver<Links>,
    /// The state of the links when the connection was opened.
    begun: Links,
    carried: Arc<AtomicU64>,
}

impl Call {
    pub(super) fn new(peer: SocketAddr, to: usize, mut links: watch::Receiver<Links>, carried: Arc<AtomicU64>) -> Self {
        let begun = links.borrow_and_update().clone();
        Self { peer, from: AtomicUsize::new(OUTSIDE), requested: AtomicU64::new(NEVER), to, links, begun, carried }
    }

    pub(super) fn links(&self) -> watch::Receiver<Links> {
        self.links.clone()
    }

    /// The calling node, as far as it is known.
    fn from(&self, links: &Links) -> usize {
        let from = self.from.load(Ordering::Relaxed);
        let requested = self.requested.swap(links.processes_known, Ordering::Relaxed);
        if from != OUTSIDE || requested == links.processes_known {
            return from;
        }
        let found = owner(self.peer, links.processes()).unwrap_or(OUTSIDE);
        self.from.store(found, Ordering::Relaxed);
        found
    }

    pub(super) fn condition(&self, links: &Links, way: Direction) -> Condition {
        if links.are_open() {
            return Condition::Open;
        }
        let from = self.from(links);
        match way {
            Direction::Forward => links.condition(from, self.to),
            Direction::Back => links.condition(self.to, from),
        }
    }

    fn is_passing(&self, links: &Links) -> bool {
        [Direction::Forward, Direction::Back].into_iter().all(|way| self.condition(links, way).is_passing())
    }

    /// Waits until both directions are open. Returns false if the link was cut.
    pub(super) async fn may_connect(&self) -> bool {
        let mut links = self.links();
        let is_cut = {
            let now = links.borrow_and_update().clone();
            [Direction::Forward, Direction::Back].into_iter().any(|way| self.condition(&now, way) == Condition::Cut)
        };
        links.wait_for(|links| self.is_passing(links)).await.is_ok() && !is_cut
    }

    /// Waits until a cut that came after the connection's begin has healed.
    pub(super) async fn outlived(&self) {
        let mut links = self.links();
        let healed = |links: &Links| {
            let cuts = |then: &Links| then.cuts(self.from(links), self.to);
            links.were_cut_since(&self.begun) && cuts(links) > cuts(&self.begun) && self.is_passing(links)
        };
        if links.wait_for(healed).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    pub(super) fn count(&self, bytes: usize) {
        self.carried.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rig::Network;

    #[test]
    fn callers_are_not_looked_up_while_all_links_are_open() {
        let network = Network::start();
        let call = Call::new(([127, 0, 0, 1], 1).into(), 2, network.links(), Arc::default());
        let condition = || call.condition(&network.links().borrow(), Direction::Forward);
        assert_eq!(condition(), Condition::Open);
        assert_eq!(call.requested.load(Ordering::Relaxed), NEVER);
        network.cut(OUTSIDE, 2);
        assert_eq!(condition(), Condition::Cut);
        assert_ne!(call.requested.load(Ordering::Relaxed), NEVER);
    }
}

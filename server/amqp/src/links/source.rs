//! Where the messages of a receiver come from.

use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_server_gateway::Lease;
use tokio::time::Instant;

use super::{browser::Browser, device::Commands, feeds::Subscriber, gathering::Gathering, queues::QueueWorker};
use crate::{
    outlet::Outlet,
    router::{Registration, Router},
};

pub(super) enum Source {
    /// The outlet is filled without the receiver's doing.
    Outlet,
    Queue(Arc<QueueWorker>),
    Feed(Arc<Subscriber>),
    Browser(Browser),
    /// Several of the last three.
    Many(Arc<Gathering>),
    Routed {
        address: Arc<str>,
        _registration: Registration,
        /// When a receiver that leaves a broadcast waiting without credit is given up, until it has some again.
        stuck_at: Option<Instant>,
    },
    /// A temporary destination. The receivers of a queue share its `store`.
    Node {
        address: Arc<str>,
        store: Option<Arc<Outlet>>,
    },
    Commands(Box<Commands>),
}

impl Source {
    /// Says that the receiver has more room.
    pub fn wake(&self, outlet: &Outlet, router: &Arc<Router>) {
        match self {
            Self::Queue(worker) => worker.orders.wake(),
            Self::Routed { address, .. } | Self::Node { address, .. } => router.wake(address),
            Self::Many(gathering) => {
                gathering.workers().iter().for_each(|worker| worker.orders.wake());
                outlet.drained.notify_waiters();
            }
            _ => outlet.drained.notify_waiters(),
        }
    }

    /// Looks for messages for a drain. The result is false if more may follow those that wait then.
    pub fn search(&self, outlet: &Arc<Outlet>) -> BoxFuture<'static, bool> {
        match self {
            Self::Queue(worker) => worker.orders.search().map(|()| true).boxed(),
            Self::Feed(subscriber) => subscriber.clone().search().boxed(),
            Self::Browser(browser) => browser.search(outlet.clone()).boxed(),
            Self::Many(gathering) => gathering.clone().search().boxed(),
            _ => async { true }.boxed(),
        }
    }

    pub fn browses(&self) -> bool {
        matches!(self, Self::Browser(_)) || matches!(self, Self::Many(gathering) if gathering.browses())
    }

    /// Returns the worker that has given a lease, unless that has stopped.
    pub fn worker_of(&self, lease: &Lease) -> Option<Arc<QueueWorker>> {
        match self {
            Self::Queue(worker) => Some(worker.clone()),
            Self::Many(gathering) => gathering.worker_of(lease),
            _ => None,
        }
    }

    /// Takes no further message, and returns the workers that may still have acknowledgements to commit.
    pub fn leave(&self, outlet: &Arc<Outlet>) -> Vec<Arc<QueueWorker>> {
        match self {
            Self::Queue(worker) => {
                worker.leave(outlet);
                vec![worker.clone()]
            }
            Self::Many(gathering) => gathering.close(),
            _ => Vec::new(),
        }
    }
}

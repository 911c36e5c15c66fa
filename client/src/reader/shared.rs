//! What the readers of one client share, so that thousands of idle readers cost a broker no more than one does.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, WeakShared},
};
use tidemark_system::Mutex;
use tokio::time::Instant;

use super::{Position, batches::Outcome, history::Histories};
use crate::Isolation;

type Fetching = BoxFuture<'static, Vec<Outcome>>;

/// The state that the readers of one client share.
#[derive(Debug, Default)]
pub(crate) struct SharedReads {
    pub(super) histories: Histories,
    waits: Mutex<HashMap<Arc<WaitKey>, WeakShared<Fetching>>>,
    /// When a reader last began to refresh each topic's metadata.
    refreshed: Mutex<HashMap<String, Instant>>,
}

/// What makes two waiting fetches equal.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct WaitKey {
    pub leader: i32,
    pub positions: Vec<(Arc<str>, i32, Position)>,
    pub isolation: Isolation,
    pub wait_max: Duration,
}

impl SharedReads {
    /// Joins an equal fetch that is running, or starts one. Each waiting fetch occupies a connection. It is cancelled
    /// when its last reader drops it.
    pub(super) fn join(self: &Arc<Self>, key: WaitKey, start: impl FnOnce() -> Fetching) -> Fetching {
        let mut waits = self.waits.lock();
        if let Some(running) = waits.get(&key).and_then(WeakShared::upgrade) {
            return running.boxed();
        }
        let key = Arc::new(key);
        let (fetching, registration) = (start(), Registration(Arc::clone(self), Arc::clone(&key)));
        let running = fetching.inspect(move |_| drop(registration)).boxed().shared();
        waits.extend(running.downgrade().map(|weak| (key, weak)));
        running.boxed()
    }

    /// Returns true unless another reader has begun to refresh the topic's metadata within `interval`.
    pub(super) fn claim_refresh(&self, topic: &str, interval: Duration) -> bool {
        let mut refreshed = self.refreshed.lock();
        if refreshed.get(topic).is_some_and(|at| at.elapsed() < interval) {
            return false;
        }
        refreshed.retain(|_, at| at.elapsed() < interval);
        refreshed.insert(topic.to_owned(), Instant::now());
        true
    }
}

/// Removes the entry of a fetch that has finished or was cancelled.
struct Registration(Arc<SharedReads>, Arc<WaitKey>);

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.waits.lock().remove(&self.1);
    }
}

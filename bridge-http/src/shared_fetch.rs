//! Lets readers that wait at the same position share one fetch. Each waiting fetch occupies a connection to a broker,
//! which costs far more than an idle event stream.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared, WeakShared},
};
use tidemark_client::{Client, FetchLimits, Fetched, Isolation, ReadError};
use tokio::time::{Instant, sleep};

/// The minimum duration of a fetch that returns nothing, in case a broker does not wait.
const EMPTY_FETCH_MIN: Duration = Duration::from_millis(100);

/// Each partition and offset of a fetch, with its result.
pub(crate) type FetchResults = Vec<((i32, i64), Result<Fetched, ReadError>)>;
/// The fetch is cancelled when its last reader drops it.
pub(crate) type SharedFetch = Shared<BoxFuture<'static, FetchResults>>;

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    topic: Arc<str>,
    positions: Vec<(i32, i64)>,
    read_committed: bool,
    wait_max: Duration,
}

/// The waiting fetches of one principal.
#[derive(Clone, Default)]
pub(crate) struct SharedFetches(Arc<Mutex<HashMap<Key, WeakShared<BoxFuture<'static, FetchResults>>>>>);

impl SharedFetches {
    /// Joins an equal fetch that is running, or starts one.
    pub(crate) fn join(
        &self,
        client: &Client,
        topic: Arc<str>,
        positions: Vec<(i32, i64)>,
        limits: FetchLimits,
    ) -> SharedFetch {
        let read_committed = limits.isolation == Isolation::ReadCommitted;
        let key = Key { topic, positions, read_committed, wait_max: limits.wait_max };
        let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(fetch) = running.get(&key).and_then(WeakShared::upgrade) {
            return fetch;
        }
        let (client, registration) = (client.clone(), Registration { fetches: self.clone(), key: key.clone() });
        let fetch = async move {
            let (started, key) = (Instant::now(), &registration.key);
            let results = fetch(&client, &key.topic, &key.positions, &limits).await;
            if results.iter().all(|(_, result)| result.as_ref().is_ok_and(Fetched::is_empty)) {
                sleep(EMPTY_FETCH_MIN.saturating_sub(started.elapsed())).await;
            }
            drop(registration);
            results
        };
        let fetch = fetch.boxed().shared();
        running.extend(fetch.downgrade().map(|weak| (key, weak)));
        fetch
    }
}

/// Removes the entry of a fetch that has finished or was cancelled.
struct Registration {
    fetches: SharedFetches,
    key: Key,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.fetches.0.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.key);
    }
}

/// Fetches without sharing. The large future is boxed, so that it takes no space in an idle stream.
pub(crate) async fn fetch(
    client: &Client,
    topic: &str,
    positions: &[(i32, i64)],
    limits: &FetchLimits,
) -> FetchResults {
    let results = Box::pin(client.fetch_partitions(topic, positions, limits)).await;
    positions.iter().copied().zip(results).collect()
}

//! A store that repeats its requests during an outage, for commands. A broker reports each failure instead.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_system::{Backoff, Mutex, Random};
use tokio::time::{Instant, sleep};

use crate::{ErrorKind, Listing, Page, Reply, SharedStore, Store, StoreError, error::BUSY, store::list_all_pages};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// How long each request is repeated.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// The limit until the store has answered once. Its address may simply be wrong.
    pub at_first: Duration,
    /// The limit from then on.
    pub later: Duration,
}

/// What a patient store tells its user.
#[derive(Debug, Clone, Copy)]
pub enum Outage<'a> {
    /// A request has failed, and is repeated for this much longer. This comes once a minute.
    Lasts(&'a StoreError, Duration),
    /// The store answers again after this time.
    Ended(Duration),
}

/// Returns a store that outlasts [`ErrorKind::Unavailable`].
pub fn patient(store: SharedStore, patience: Patience, report: fn(Outage<'_>)) -> SharedStore {
    let state = Mutex::new(State { limit: patience.at_first, reported: None });
    Arc::new(Patient { store, patience, report, state })
}

#[derive(Debug)]
struct State {
    limit: Duration,
    /// When the current outage was last reported.
    reported: Option<Instant>,
}

#[derive(Debug)]
struct Patient {
    store: SharedStore,
    patience: Patience,
    report: fn(Outage<'_>),
    state: Mutex<State>,
}

impl Patient {
    fn outlast<'a, T: Send + 'a>(&'a self, request: impl Fn() -> Reply<'a, T> + Send + 'a) -> Reply<'a, T> {
        Box::pin(async move {
            let mut first_failure = None;
            let mut failures = 0;
            loop {
                let error = match request().await {
                    Err(error) if error.kind == ErrorKind::Unavailable => error,
                    result => {
                        self.note_answer(first_failure);
                        return result;
                    }
                };
                let since = *first_failure.get_or_insert_with(Instant::now);
                let left = self.note_failure(&error, since);
                if left.is_zero() {
                    return Err(error);
                }
                failures += 1;
                sleep(BACKOFF.spread(failures, &Random::os()).min(left)).await;
            }
        })
    }

    fn note_answer(&self, first_failure: Option<Instant>) {
        let mut state = self.state.lock();
        state.limit = self.patience.later;
        if let Some(since) = first_failure.filter(|_| state.reported.is_some()) {
            state.reported = None;
            (self.report)(Outage::Ended(since.elapsed()));
        }
    }

    /// Returns how much longer the request may be repeated.
    fn note_failure(&self, error: &StoreError, since: Instant) -> Duration {
        let mut state = self.state.lock();
        // A store that asks for a retry has the right address.
        if error.message.contains(BUSY) && !state.limit.is_zero() {
            state.limit = self.patience.later;
        }
        let left = state.limit.saturating_sub(since.elapsed());
        if left.is_zero() {
            // The requests with which a command cleans up must not wait all over again.
            state.limit = Duration::ZERO;
        } else if state.reported.is_none_or(|reported| reported.elapsed() >= REPORT_INTERVAL) {
            state.reported = Some(Instant::now());
            (self.report)(Outage::Lasts(error, left));
        }
        left
    }
}

#[deny(clippy::missing_trait_methods)]
impl Store for Patient {
    fn url(&self) -> String {
        self.store.url()
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.outlast(move || self.store.put(name, body.clone()))
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.outlast(move || self.store.create(name, body.clone()))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        self.outlast(move || self.store.get(name, range.clone()))
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        Box::pin(list_all_pages(self, folder))
    }

    fn list_page<'a>(&'a self, folder: &'a str, token: Option<String>) -> Reply<'a, Page> {
        self.outlast(move || self.store.list_page(folder, token.clone()))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        self.outlast(move || self.store.delete(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryStore;

    #[tokio::test(start_paused = true)]
    async fn only_a_store_that_has_never_answered_gets_the_short_limit() {
        for (cause, seconds) in [("the connection was refused", 30), (BUSY, 900)] {
            let patience = Patience { at_first: Duration::from_secs(30), later: Duration::from_secs(900) };
            let state = Mutex::new(State { limit: patience.at_first, reported: None });
            let store = Patient { store: Arc::new(MemoryStore::default()), patience, report: |_| (), state };
            let began = Instant::now();
            let failure = || -> Reply<'_, ()> { Box::pin(async move { Err(StoreError::unavailable(cause)) }) };
            assert!(store.outlast(failure).await.is_err());
            assert_eq!(began.elapsed().as_secs(), seconds);
        }
    }
}

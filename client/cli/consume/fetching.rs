//! Prefetching: the next fetch is sent early, so that the broker works while records are printed.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures_util::{
    future::{MaybeDone, maybe_done},
    poll,
};
use tidemark_client::{Client, FetchLimits, Fetched, Isolation, ReadError};

type PendingFetch = Pin<Box<dyn Future<Output = Result<Fetched, ReadError>> + Send>>;

/// A partition to fetch from.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub client: Client,
    pub topic: Arc<str>,
    pub partition: i32,
    pub limits: FetchLimits,
}

/// Returns fetch limits that keep all partitions together within `memory_bytes`.
pub(super) fn limits(partitions: usize, memory_bytes: usize, wait_max: Duration, isolation: Isolation) -> FetchLimits {
    let share = (memory_bytes / partitions.max(1)).clamp(64 * 1024, 4 * 1024 * 1024);
    FetchLimits { bytes_max: share as i32, wait_max, isolation, ..FetchLimits::default() }
}

impl Source {
    pub(super) fn fetch(&self, offset: i64) -> PendingFetch {
        let Self { client, topic, partition, limits } = self.clone();
        Box::pin(async move { client.fetch_once(&topic, partition, offset, &limits).await })
    }
}

/// A fetch that was sent before its records are needed.
#[derive(Default)]
pub(super) struct Prefetch(Option<Pin<Box<MaybeDone<PendingFetch>>>>);

impl Prefetch {
    pub(super) async fn start(&mut self, source: &Source, offset: i64) {
        let mut requested = Box::pin(maybe_done(source.fetch(offset)));
        // Polling once sends the request without waiting for the response.
        let _ = poll!(requested.as_mut());
        self.0 = Some(requested);
    }

    /// Returns the prefetched response, or fetches from `offset` if there is none.
    pub(super) async fn take(&mut self, source: &Source, offset: i64) -> Result<Fetched, ReadError> {
        let Some(mut requested) = self.0.take() else { return source.fetch(offset).await };
        requested.as_mut().await;
        match requested.as_mut().take_output() {
            Some(response) => response,
            None => source.fetch(offset).await,
        }
    }
}

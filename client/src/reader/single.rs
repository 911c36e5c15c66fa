//! The client's methods for single fetches.

use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{FetchLimits, Fetched, fetch::fetch_once, partitions::fetch_partitions};
use crate::{
    Client, Isolation, ReadError,
    admin::{OffsetSpec, list_offset},
};

impl Client {
    /// Fetches one partition from its leader, waiting up to `limits.wait_max` for `limits.bytes_min`. Leader changes
    /// and lost connections are retried, and records below `offset` are left out.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub async fn fetch_once(
        &self,
        topic: &str,
        partition: i32,
        offset: i64,
        limits: &FetchLimits,
    ) -> Result<Fetched, ReadError> {
        fetch_once(self.cluster(), topic, partition, offset, limits).await
    }

    /// Fetches an offset that the caller expects to exist, and does not wait for new records. A replaced leader may
    /// report an earlier end for a moment, so a missing offset is checked with ListOffsets, and fetched again if it exists.
    ///
    /// # Errors
    /// See [`ReadError`].
    pub fn fetch_existing<'a>(
        &'a self,
        topic: &'a str,
        partition: i32,
        offset: i64,
        bytes_max: i32,
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<Fetched, ReadError>> {
        Box::pin(async move {
            let limits = FetchLimits { bytes_max, wait_max: Duration::ZERO, isolation, ..FetchLimits::default() };
            let mut backoff = self.cluster().backoff();
            loop {
                let fetched = self.fetch_once(topic, partition, offset, &limits).await;
                let end = match &fetched {
                    Ok(fetched) if fetched.is_empty() && fetched.end(isolation) <= offset => {
                        let latest = list_offset(self.cluster(), topic, partition, OffsetSpec::Latest, isolation);
                        latest.await?.offset.unwrap_or(0)
                    }
                    Err(ReadError::OffsetOutOfRange { earliest, latest, .. }) if *earliest <= offset => *latest,
                    _ => return fetched,
                };
                if end <= offset {
                    return fetched;
                }
                self.cluster().invalidate(topic);
                backoff.pause(ReadError::not_served(topic, partition, offset..end)).await?;
            }
        })
    }

    /// Fetches distinct partitions of a topic at their offsets, and returns one result for each, in order.
    /// `limits.bytes_max` applies to each broker and is divided evenly among its partitions.
    ///
    /// The call waits for all leaders. To return at the first record, pass only partitions of one leader.
    pub async fn fetch_partitions(
        &self,
        topic: &str,
        places: &[(i32, i64)],
        limits: &FetchLimits,
    ) -> Vec<Result<Fetched, ReadError>> {
        fetch_partitions(self.cluster(), topic, places, limits).await
    }
}

//! The client's methods for single fetches.

use super::{FetchLimits, Fetched, fetch::fetch_once, partitions::fetch_partitions};
use crate::{Client, ReadError};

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

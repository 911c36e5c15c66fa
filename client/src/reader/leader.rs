//! One fetch of partitions of several topics from their common leader, for callers that track leaders themselves.

use super::{FetchLimits, FetchPosition, Fetched, StoredPlace, fetch_from};
use crate::{Client, ClientError, ReadError};

impl Client {
    /// Sends one Fetch request to `leader` and returns one result per partition, in order. Nothing is retried.
    /// `partition_bytes_max` limits each partition's share of the response.
    ///
    /// # Errors
    /// The request failed as a whole. Each partition also has its own result.
    pub async fn fetch_from_leader(
        &self,
        leader: i32,
        partitions: &[StoredPlace],
        limits: &FetchLimits,
        partition_bytes_max: i32,
    ) -> Result<Vec<Result<Fetched, ReadError>>, ClientError> {
        let places: Vec<FetchPosition> = partitions
            .iter()
            .map(|place| FetchPosition {
                wanted: None,
                topic: place.topic.clone(),
                partition: place.partition,
                offset: place.offset,
                epoch: None,
            })
            .collect();
        fetch_from(self.cluster(), leader, &places, limits, partition_bytes_max).await
    }
}

//! Digests of the batches in a range of offsets, for comparing partitions across clusters.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;

use super::{Admin, admin::outcome, mirrors::call};
use crate::{
    Client, ClientError, ReadError, StoredLimits, StoredPlace,
    cluster::TopicMetadata,
    error::Subject,
    wire::{
        batch_digest::BatchDigester,
        mirror::{DigestBatchesRequest, DigestBatchesResponse},
    },
};

const FETCH: StoredLimits = StoredLimits { bytes_max: 1 << 20, partition_bytes_max: 1 << 20, wait_max: Duration::ZERO };

/// The digest of the batches whose last offset lies in a range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchDigest {
    /// The base offset of the first batch, or `None` if the range has no batch.
    pub base_offset: Option<i64>,
    /// The end of the digested range. A digest ends early after 32 MiB and before damaged data, so a digest that covers
    /// no offset means that its first offset is damaged.
    pub next_offset: i64,
    /// The SHA-256 digest of the batches without their partition leader epochs.
    pub sha256: Bytes,
}

impl Client {
    /// Returns the digest of committed offsets of a partition. A Tidemark broker computes it itself; from any other
    /// broker the batches are fetched.
    ///
    /// # Errors
    /// The offsets are out of range, the leader has changed, or the request failed. Nothing is retried.
    pub async fn digest_batches(
        &self,
        topic: &Arc<TopicMetadata>,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<BatchDigest, ReadError> {
        let leader = topic.partition(partition).and_then(|known| known.leader).unwrap_or(-1);
        let response = match self.admin().digest_in_broker(leader, &topic.name, partition, &offsets).await {
            Err(ClientError::UnsupportedVersion { .. }) => {
                self.digest_by_fetch(leader, topic, partition, offsets).await?
            }
            response => response?,
        };
        let base_offset = Some(response.base_offset).filter(|offset| *offset >= 0);
        Ok(BatchDigest { base_offset, next_offset: response.next_offset, sha256: response.digest })
    }

    async fn digest_by_fetch(
        &self,
        leader: i32,
        topic: &Arc<TopicMetadata>,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<DigestBatchesResponse, ReadError> {
        let mut digester = BatchDigester::new(offsets);
        while let Some(offset) = digester.next_read() {
            let position = StoredPlace { topic: topic.clone(), partition, offset };
            match self.fetch_stored(leader, &[position], &FETCH).await?.pop() {
                None | Some(Err(ReadError::Damaged { .. })) => digester.stop_at_damage(),
                Some(stored) => digester.update(&stored?.records),
            }
        }
        Ok(digester.finish())
    }
}

impl Admin {
    async fn digest_in_broker(
        &self,
        leader: i32,
        topic: &str,
        partition: i32,
        offsets: &Range<i64>,
    ) -> Result<DigestBatchesResponse, ClientError> {
        let (first_offset, next_offset) = (offsets.start, offsets.end);
        let request = DigestBatchesRequest { topic: topic.to_owned(), partition, first_offset, next_offset };
        let response = call(&self.cluster().broker(leader).await?, &request).await?;
        outcome(response.error_code, None, response)
            .map_err(|error| ClientError::kafka(Subject::Partition(request.topic, partition), error))
    }
}

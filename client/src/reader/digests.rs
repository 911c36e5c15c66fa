//! Computes the digest of a range of batches from fetches, for brokers that cannot do it themselves.

use std::{ops::Range, sync::Arc, time::Duration};

use super::{StoredLimits, StoredPlace};
use crate::{
    Client, ClientError, ReadError,
    admin::BatchDigest,
    cluster::TopicMetadata,
    wire::{batch_digest::BatchDigester, mirror::DigestBatchesResponse},
};

const FETCH: StoredLimits = StoredLimits { bytes_max: 1 << 20, partition_bytes_max: 1 << 20, wait_max: Duration::ZERO };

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
        self.digest_shifted_batches(topic, partition, offsets, 0).await
    }

    /// Like [`Self::digest_batches`], for a copy that has its source's records at offsets which are higher by `shift`. The
    /// range, the result and the digested batches have the source's offsets.
    ///
    /// # Errors
    /// As [`Self::digest_batches`].
    pub async fn digest_shifted_batches(
        &self,
        topic: &Arc<TopicMetadata>,
        partition: i32,
        offsets: Range<i64>,
        shift: i64,
    ) -> Result<BatchDigest, ReadError> {
        let offsets = offsets.start + shift..offsets.end + shift;
        let leader = topic.partition(partition).and_then(|known| known.leader).unwrap_or(-1);
        let response = match self.admin().digest_in_broker(leader, &topic.name, partition, &offsets, shift).await {
            Err(ClientError::UnsupportedVersion { .. }) if shift == 0 => {
                self.digest_by_fetch(leader, topic, partition, offsets).await?
            }
            response => response?,
        };
        let base_offset =
            Some(response.base_offset).filter(|offset| *offset >= 0).map(|offset| offset.saturating_sub(shift));
        Ok(BatchDigest {
            base_offset,
            next_offset: response.next_offset.saturating_sub(shift),
            sha256: response.digest,
        })
    }

    async fn digest_by_fetch(
        &self,
        leader: i32,
        topic: &Arc<TopicMetadata>,
        partition: i32,
        offsets: Range<i64>,
    ) -> Result<DigestBatchesResponse, ReadError> {
        let mut digester = BatchDigester::new(offsets.clone());
        while let Some(offset) = digester.next_read() {
            let position = StoredPlace { topic: topic.clone(), partition, offset };
            match self.fetch_stored(leader, &[position], &FETCH).await?.pop() {
                None | Some(Err(ReadError::Damaged { .. })) => digester.stop_at_damage(),
                // A replaced leader may report an earlier end, which must not pass for a range without batches.
                Some(Ok(stored)) if stored.records.is_empty() && stored.high_watermark < offsets.end => {
                    return Err(ReadError::not_served(&topic.name, partition, offset..offsets.end));
                }
                Some(stored) => digester.update(&stored?.records),
            }
        }
        Ok(digester.finish())
    }
}

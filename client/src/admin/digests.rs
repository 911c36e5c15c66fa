//! Digests of the batches in a range of offsets, for comparing partitions across clusters.

use std::ops::Range;

use bytes::Bytes;

use super::{Admin, admin::outcome, mirrors::call};
use crate::{
    ClientError,
    error::Subject,
    wire::mirror::{DigestBatchesRequest, DigestBatchesResponse},
};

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

impl Admin {
    pub(crate) async fn digest_in_broker(
        &self,
        leader: i32,
        topic: &str,
        partition: i32,
        offsets: &Range<i64>,
        shift: i64,
    ) -> Result<DigestBatchesResponse, ClientError> {
        let (first_offset, next_offset) = (offsets.start, offsets.end);
        let request = DigestBatchesRequest { topic: topic.to_owned(), partition, first_offset, next_offset, shift };
        let response = call(&self.cluster().broker(leader).await?, &request).await?;
        outcome(response.error_code, None, response)
            .map_err(|error| ClientError::kafka(Subject::Partition(request.topic, partition), error))
    }
}

//! Checks that the source still has the batch that was fetched last, before its successors are copied.

use tidemark_client::{Client, ClientError, Fetched, ReadError, StoredPlace, admin::OffsetSpec};

use crate::{
    fingerprint::Fingerprint,
    lookup::{fetch_at, is_out_of_range},
};

/// A larger batch is looked up by its timestamp first, which may save fetching it over a slow link.
const FETCHED_BYTES_MAX: i64 = 64 << 10;

/// What is known of the batch before a fetch offset.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Predecessor {
    /// Its leader epoch and its end offset.
    pub epoch: Option<(i32, i64)>,
    pub fingerprint: Option<Fingerprint>,
    /// The connections that the source's client had lost when the source was last known to have it.
    pub seen_after_losses: Option<u64>,
}

impl Predecessor {
    /// Returns an offset from which on the source has lost records that were copied.
    pub async fn find_loss(
        &self,
        source: &Client,
        place: &StoredPlace,
        fetched: &Fetched,
    ) -> Result<Option<i64>, ReadError> {
        if let Some(end) = self.find_truncation(source, fetched).await? {
            return Ok(Some(end));
        }
        // A broker that was restored from a backup has the same leader epochs again, but it has closed its connections.
        let is_doubtful = !fetched.is_empty() && self.seen_after_losses != Some(source.fetch_connections_lost());
        let Some(last) = self.fingerprint.filter(|_| is_doubtful) else { return Ok(None) };
        if last.bytes > FETCHED_BYTES_MAX && last.max_timestamp >= 0 {
            let found = source.list_offset(&fetched.topic, place.partition, OffsetSpec::Timestamp(last.max_timestamp));
            if found.await.is_ok_and(|found| {
                found.timestamp_ms == Some(last.max_timestamp)
                    && found.offset.is_some_and(|offset| (last.base_offset..=last.last_offset).contains(&offset))
            }) {
                return Ok(None);
            }
        }
        match fetch_at(source, &place.topic, place.partition, last.last_offset, 1).await {
            Err(error) if is_out_of_range(&error) => Ok(None),
            stored => {
                let stored = stored?;
                let batch =
                    stored.headers.first().and_then(|one| Some((one, stored.records.get(..one.size_in_bytes())?)));
                Ok(batch.filter(|(header, batch)| last.is_contradicted_by(header, batch)).map(|_| last.base_offset))
            }
        }
    }

    /// After a change of the leader epoch, returns the offset at which the log was truncated, if it was (KIP-320).
    async fn find_truncation(&self, source: &Client, fetched: &Fetched) -> Result<Option<i64>, ClientError> {
        let (Some((epoch, end)), Some(first)) = (self.epoch, fetched.batches().first()) else { return Ok(None) };
        if epoch < 0 || first.header.partition_leader_epoch == epoch {
            return Ok(None);
        }
        match source.admin().end_offsets_of_epochs(&[(&fetched.topic, fetched.partition, epoch)]).await.pop() {
            Some((.., Err(ClientError::UnsupportedVersion { .. }))) | None => Ok(None),
            Some((.., found)) => Ok(found?.map(|found| found.end_offset).filter(|found| *found < end)),
        }
    }
}

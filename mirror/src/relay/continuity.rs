//! Checks that the source still has the batch that was fetched last, before its successors are copied. The reader
//! checks the leader epochs, which a broker uses again after it was restored from a backup.

use tidemark_client::{Client, Fetched, ReadError, admin::OffsetSpec};

use crate::{
    fingerprint::Fingerprint,
    lookup::{fetch_at, is_out_of_range},
};

/// A larger batch is looked up by its timestamp first, which may save fetching it over a slow link.
const FETCHED_BYTES_MAX: i64 = 64 << 10;

/// What is known of the batch before a fetch offset.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Predecessor {
    pub fingerprint: Option<Fingerprint>,
    /// The connections that the source's client had lost when the source was last known to have it.
    pub seen_after_losses: Option<u64>,
}

impl Predecessor {
    /// Returns an offset from which on the source has lost records that were copied.
    pub async fn find_loss(&self, source: &Client, fetched: &Fetched) -> Result<Option<i64>, ReadError> {
        // A broker that was restored has closed its connections.
        let is_doubtful = !fetched.is_empty() && self.seen_after_losses != Some(source.fetch_connections_lost());
        let Some(last) = self.fingerprint.filter(|_| is_doubtful) else { return Ok(None) };
        if last.bytes > FETCHED_BYTES_MAX && last.max_timestamp >= 0 {
            let found =
                source.list_offset(&fetched.topic, fetched.partition, OffsetSpec::Timestamp(last.max_timestamp));
            if found.await.is_ok_and(|found| {
                found.timestamp_ms == Some(last.max_timestamp)
                    && found.offset.is_some_and(|offset| (last.base_offset..=last.last_offset).contains(&offset))
            }) {
                return Ok(None);
            }
        }
        match fetch_at(source, &source.topic(&fetched.topic).await?, fetched.partition, last.last_offset, 1).await {
            Err(error) if is_out_of_range(&error) => Ok(None),
            stored => {
                let stored = stored?;
                let batch =
                    stored.headers.first().and_then(|one| Some((one, stored.records.get(..one.size_in_bytes())?)));
                Ok(batch.filter(|(header, batch)| last.is_contradicted_by(header, batch)).map(|_| last.base_offset))
            }
        }
    }
}

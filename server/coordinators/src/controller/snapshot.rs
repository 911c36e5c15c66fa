//! Writes the image into the metadata log as one batch, and moves the log start offset to it.
//!
//! A reader that has applied all earlier batches already has that image. `raft` deletes the earlier records.

use std::sync::atomic::Ordering;

use tidemark_record::HEADER_LEN;

use super::controller::Controller;
use crate::metadata::{Image, MetadataRecord};

/// The smallest overhead of a record in a batch.
const RECORD_OVERHEAD: usize = 7;
/// A snapshot must fit the same limit as the largest batch of a client.
const SNAPSHOT_BYTES_MAX: usize = 15 << 20;

impl Controller {
    /// Writes a snapshot if the log has grown enough. The caller must hold the change lock, so that the image does not
    /// change before its snapshot is appended.
    pub(super) async fn snapshot_if_due(&self) {
        let bytes = self.since_snapshot.load(Ordering::Relaxed);
        if bytes < self.config.snapshot_bytes {
            return;
        }
        // The count is reset first, so that a failure is not retried at once.
        self.since_snapshot.store(0, Ordering::Relaxed);
        match self.write_snapshot().await {
            Ok(offset) => tracing::info!(offset, bytes, "wrote a snapshot of the metadata"),
            Err(reason) => tracing::warn!(reason, "cannot write a snapshot of the metadata"),
        }
    }

    /// Counts records that were committed.
    pub(super) fn count_towards_snapshot(&self, records: &[MetadataRecord]) {
        let bytes: usize = records.iter().map(|record| record.encode().len() + RECORD_OVERHEAD).sum();
        self.since_snapshot.fetch_add((bytes + HEADER_LEN) as u64, Ordering::Relaxed);
    }

    async fn write_snapshot(&self) -> Result<i64, String> {
        // The offset is read first. If the image is newer, the snapshot gets another offset, which the check below
        // detects.
        let expected = self.image.applied();
        let records = records(&self.image.load())?;
        let committed = self.propose(&records).await.map_err(|error| error.to_string())?;
        if committed.base_offset != expected {
            // An abandoned proposal was committed in between. Followers of the log apply it and skip the snapshot.
            return Err(format!("other records were committed first, at offset {expected}"));
        }
        self.publisher.apply(committed.base_offset, &records, committed.next_offset);
        self.log.start_at(committed.base_offset).await?;
        Ok(committed.base_offset)
    }
}

/// Returns the records of a snapshot of `image`.
fn records(image: &Image) -> Result<Vec<MetadataRecord>, String> {
    let mut records = vec![MetadataRecord::Snapshot];
    records.extend(image.to_records());
    let bytes: usize = records.iter().map(|record| record.encode().len()).sum();
    if bytes > SNAPSHOT_BYTES_MAX {
        return Err(format!("the snapshot is too large: {bytes} bytes"));
    }
    Ok(records)
}

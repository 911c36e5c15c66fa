//! Appends a client's batch only at an expected offset, and checks whether an append would be accepted. `mirrored` has
//! the compare-and-append for batches that keep the offsets of another cluster.

use bytes::Bytes;
use tidemark_record::{BatchHeader, Compression, batch};

use super::{
    append::{AckLevel, Append, AppendError, AppendOptions},
    partition::Partition,
    partitions::Partitions,
    validate::{invalid, validate},
};
use crate::raft::AppendCondition;

impl Partition {
    /// Validates a batch like a producer's, and appends it with `acks=all` if the log ends at `expected_end`.
    ///
    /// # Errors
    /// [`AppendError::UnexpectedEnd`], which may also come from [`Append::done`], or the errors of [`Self::append`].
    pub fn append_if_ends_at(&self, expected_end: i64, batch: &Bytes) -> Result<Append, AppendError> {
        let header = plain_header(batch)?;
        let now_ms = self.clock.wall_ms();
        let mut validated =
            validate(batch, Some(header), &self.settings.load(), &AppendOptions::client(AckLevel::All), now_ms)?;
        let needed = self.check_writable(AckLevel::All, validated.batch.len())?;
        validated.header.base_offset = expected_end;
        self.propose(&validated, AppendCondition::EndsAt(expected_end), (AckLevel::All, needed), now_ms)
    }

    /// Checks leadership, in-sync replicas, disk space and the hold. Returns how many replicas must have a batch.
    pub(super) fn check_writable(&self, acks: AckLevel, bytes: usize) -> Result<usize, AppendError> {
        if !self.role().leads() {
            return Err(AppendError::NotLeader);
        }
        let needed =
            if acks == AckLevel::All { self.needed_in_sync(self.settings.load().min_insync_replicas) } else { 1 };
        if needed > 1 {
            self.check_in_sync(needed)?;
        }
        self.check_free_space(bytes)?;
        // The readiness check passes 0 bytes. One full hold must not take the whole broker out of service.
        if bytes > 0 {
            self.check_holds(&self.settings.load(), bytes)?;
        }
        Ok(needed)
    }
}

impl Partitions {
    /// Checks that the disk has space and that every partition led by this broker could commit a batch.
    ///
    /// # Errors
    /// The error that an append would get.
    pub fn check_writable(&self, acks: AckLevel) -> Result<(), AppendError> {
        self.check_disk()?;
        for partition in self.all().iter().filter(|partition| partition.role().leads()) {
            partition.replica.with_log(|_| ())?;
            partition.check_writable(acks, 0)?;
            let replicas = partition.needed_in_sync(i32::MAX);
            partition.check_in_sync(replicas / 2 + 1)?;
        }
        Ok(())
    }

    /// Checks that the disk has space.
    ///
    /// # Errors
    /// The error that an append would get.
    #[doc(hidden)]
    pub fn check_disk(&self) -> Result<(), AppendError> {
        // The metadata log is on the same disk, and exists before the first topic does.
        Ok(self.metadata_log().replica.check_free_space(1)?)
    }
}

/// Verifies a batch that must be uncompressed and must not have a producer id, whose sequence would go unchecked.
pub(super) fn plain_header(batch: &[u8]) -> Result<BatchHeader, AppendError> {
    let header = batch::verify(batch).map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
    if header.has_producer_id() || header.compression() != Some(Compression::None) {
        return Err(invalid("the batch must be uncompressed and must not have a producer id"));
    }
    Ok(header)
}

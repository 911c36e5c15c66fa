//! Appends to one partition that a restore fills. It skips what an earlier run has appended.

use std::ops::Range;

use bytes::Bytes;
use tidemark_client::{
    Admin,
    wire::{
        backup::RestoreAppendRequest,
        slice::Slice,
        tiering::{ROWS_MAX, RestoreSlicesRequest},
    },
};
use tidemark_record::{BatchHeader, builder::sealed};
use uuid::Uuid;

use super::{
    Directory, PIECE_BYTES, Progress,
    manifest::{Partition, Topic, uuid},
    retry::{patiently, run_all},
};
use crate::{
    OperationError,
    error::{Result, refused},
};

/// A partition that is being filled.
pub(super) struct Target<'a> {
    admin: &'a Admin,
    backup_id: Uuid,
    pub topic: &'a Topic,
    pub index: i32,
    pub partition: &'a Partition,
    /// The committed end of the new log.
    pub end: i64,
    /// Whether the batches are only read, to learn whether a restore can succeed.
    is_trial: bool,
    /// Where this run has begun the log, unless an earlier one has.
    pub first_offset: Option<i64>,
    /// Whether this run has seen a batch of a transaction.
    pub has_transactions: bool,
}

impl<'a> Target<'a> {
    /// Learns how far an earlier run has filled these partitions.
    pub async fn open_all(
        admin: &'a Admin,
        backup_id: Uuid,
        partitions: Vec<(&'a Topic, i32, &'a Partition)>,
    ) -> Result<Vec<Self>> {
        let target = |place| Self { backup_id, is_trial: false, ..Self::for_trial(admin, place) };
        let mut targets: Vec<_> = partitions.into_iter().map(target).collect();
        run_all(targets.iter_mut().map(|target| target.append(Bytes::new(), -1)).collect()).await?;
        Ok(targets)
    }

    /// Returns a target that takes batches and sends them nowhere.
    pub fn for_trial(admin: &'a Admin, (topic, index, partition): (&'a Topic, i32, &'a Partition)) -> Self {
        let backup_id = Uuid::nil();
        Self {
            admin,
            backup_id,
            topic,
            index,
            partition,
            end: 0,
            is_trial: true,
            first_offset: None,
            has_transactions: false,
        }
    }

    fn failed(&self, cause: &str) -> OperationError {
        refused(format!("partition {}-{} {cause}", self.topic.name, self.index), "run the command again")
    }

    fn require_end(&self, end_min: i64) -> Result {
        if self.end >= end_min {
            Ok(())
        } else {
            Err(self.failed(&format!("ends at offset {} instead of {end_min}", self.end)))
        }
    }

    async fn append(&mut self, records: Bytes, start_offset: i64) -> Result {
        let Self { admin, backup_id, topic, index: partition, end: expected_end, .. } = *self;
        let request = RestoreAppendRequest {
            backup_id,
            topic_id: uuid(&topic.id),
            partition,
            expected_end,
            records,
            start_offset,
        };
        self.end = patiently(|| async { Ok(admin.restore_append(&topic.name, &request).await?) }).await?;
        self.require_end(expected_end)
    }

    /// Installs the slices that the log lacks. They come before its first batch.
    pub async fn add_slices(&mut self, slices: &[Slice]) -> Result {
        let Self { admin, backup_id, topic, index: partition, end, .. } = *self;
        for rows in slices[slices.partition_point(|slice| slice.end <= end)..].chunks(ROWS_MAX) {
            let request = RestoreSlicesRequest {
                backup_id,
                topic_id: uuid(&topic.id),
                partition,
                rows: Slice::encode_all(rows).into(),
            };
            patiently(|| async { Ok(admin.restore_slices(&topic.name, &request).await?) }).await?;
        }
        self.append(Bytes::new(), -1).await?;
        self.require_end(slices.last().map_or(0, |last| last.end))
    }

    /// Appends those of the batches that the log lacks. A change of the leader may keep only a part of a request.
    pub async fn add_batches(&mut self, mut batches: Bytes, progress: Progress<'_>) -> Result {
        while !batches.is_empty() {
            let mut piece = 0..0;
            while piece.end < batches.len() && piece.len() < PIECE_BYTES {
                let rest = &batches[piece.end..];
                let header = BatchHeader::parse(rest).ok().filter(|header| header.size_in_bytes() <= rest.len());
                let header = header.ok_or_else(|| self.failed("has a damaged batch in the backup"))?;
                if self.end == 0 {
                    self.first_offset.get_or_insert(header.base_offset);
                }
                self.has_transactions |= header.attributes.is_transactional();
                piece.end += header.size_in_bytes();
                if self.is_trial {
                    self.end = self.end.max(header.next_offset());
                }
                if header.next_offset() <= self.end {
                    piece.start = piece.end;
                }
            }
            progress(if self.is_trial { "verifying" } else { "restoring" }, piece.start as u64);
            batches = batches.slice(piece.start..);
            if !piece.is_empty() {
                self.append(batches.slice(..piece.len()), -1).await?;
            }
        }
        Ok(())
    }

    pub async fn fill(&mut self, directory: &Directory, progress: Progress<'_>) -> Result {
        let files = &self.partition.files;
        for file in &files[files.partition_point(|file| file.end <= self.end)..] {
            let mut reader = file.open(directory)?;
            while let Some(piece) = reader.next(self.end)? {
                self.add_batches(piece.into(), progress).await?;
            }
        }
        Ok(())
    }

    /// Gives the log these bounds, and aborts its open transactions.
    pub async fn close(&mut self, Range { start, end }: Range<i64>) -> Result {
        self.append(if self.end < end { empty_batch(end - 1) } else { Bytes::new() }, start).await?;
        self.require_end(end)
    }
}

/// Returns a batch without records, which gives a log its end after the records there were deleted.
fn empty_batch(base_offset: i64) -> Bytes {
    sealed(BatchHeader { base_offset, last_offset_delta: 0, ..BatchHeader::EMPTY }, &[])
}

//! Fills a new cluster from a backup. Every step can be repeated, so a second run continues an interrupted one.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use tidemark_client::{
    Admin,
    admin::CommittedOffset,
    wire::{
        backup::{AlterRestoreRequest, BEGIN, CONFIRM, FINISH, RestoreAppendRequest, RestoredTopic},
        progress::PartitionProgress,
        slice::Slice,
        tiering::{ROWS_MAX, RestoreSlicesRequest},
    },
};
use tidemark_record::{BatchHeader, builder::sealed};
use uuid::Uuid;

use super::{
    Directory, Manifest, PIECE_BYTES, Progress,
    manifest::{Group, Partition, Topic, uuid},
    retry::{patiently, run_all},
};
use crate::{
    OperationError,
    error::{Pending, Result, refused},
};

/// Verifies a backup and restores it. A `replication_factor` of 0 keeps that of each topic, as far as there are brokers.
/// Returns what differs from the backup, in sentences.
pub fn restore<'a>(
    admin: &'a Admin,
    directory: &'a Directory,
    manifest: &'a Manifest,
    replication_factor: i16,
    progress: Progress<'a>,
) -> Pending<'a, Vec<String>> {
    Box::pin(async move {
        directory.verify(manifest, progress)?;
        let mut restore = Restore::begin(admin, manifest, replication_factor).await?;
        run_all(restore.targets.iter_mut().map(|target| target.fill(directory, progress)).collect()).await?;
        restore.finish().await
    })
}

/// The steps of a restore that do not depend on the format.
pub(super) struct Restore<'a> {
    admin: &'a Admin,
    manifest: &'a Manifest,
    request: AlterRestoreRequest,
    pub targets: Vec<Target<'a>>,
}

impl<'a> Restore<'a> {
    /// Creates the topics, and learns how far an earlier run has filled them.
    pub async fn begin(admin: &'a Admin, manifest: &'a Manifest, replication_factor: i16) -> Result<Self> {
        let restored = |topic: &Topic| RestoredTopic {
            id: uuid(&topic.id),
            ends: topic.partitions.iter().map(|partition| partition.end).collect(),
        };
        let request = AlterRestoreRequest {
            step: BEGIN,
            backup_id: uuid(&manifest.id),
            metadata: BASE64_STANDARD.decode(&manifest.metadata).unwrap_or_default().into(),
            topics: manifest.topics.iter().map(restored).collect(),
            replication_factor,
        };
        take_step(admin, &request).await?;
        let target =
            |(topic, index, partition)| Target { admin, backup_id: request.backup_id, topic, index, partition, end: 0 };
        let mut targets: Vec<_> =
            manifest.partitions().filter(|(.., partition)| partition.end > 0).map(target).collect();
        run_all(targets.iter_mut().map(|target| target.append(Bytes::new(), -1)).collect()).await?;
        Ok(Self { admin, manifest, request, targets })
    }

    /// Opens the cluster to clients, once the targets have all their batches. Returns what differs from the backup.
    pub async fn finish(self) -> Result<Vec<String>> {
        let Self { admin, manifest, request, targets } = self;
        run_all(targets.into_iter().map(Target::close).collect()).await?;
        let mut notes = vec![None; manifest.groups.len()];
        run_all(manifest.groups.iter().zip(&mut notes).map(|(group, note)| commit(admin, group, note)).collect())
            .await?;
        let of_cluster = take_step(admin, &AlterRestoreRequest { step: FINISH, ..request }).await?;
        Ok(notes.into_iter().flatten().chain(of_cluster).collect())
    }
}

/// Resumes retention after a restore.
pub fn confirm(admin: &Admin) -> Pending<'_, ()> {
    Box::pin(
        async move { take_step(admin, &AlterRestoreRequest { step: CONFIRM, ..Default::default() }).await.map(drop) },
    )
}

async fn take_step(admin: &Admin, request: &AlterRestoreRequest) -> Result<Vec<String>> {
    patiently(|| async { Ok(admin.alter_restore(request).await?) }).await
}

/// The records have new leader epochs, so the offsets get none.
fn commit<'a>(
    admin: &'a Admin,
    Group { name, is_queue, offsets, states }: &'a Group,
    note: &'a mut Option<String>,
) -> Pending<'a, ()> {
    let progress = offsets.iter().enumerate().map(|(place, (topic, partition, offset, _))| {
        let state = states.get(place).and_then(|state| BASE64_STANDARD.decode(state).ok()).unwrap_or_default();
        PartitionProgress { topic: topic.clone(), partition: *partition, offset: *offset, state: state.into() }
    });
    let progress: Vec<_> = progress.collect();
    let mut committed = Vec::new();
    for (topic, index, offset, metadata) in offsets {
        let mut one = CommittedOffset::new(topic, *index, *offset);
        one.metadata.clone_from(metadata);
        committed.push(one);
    }
    Box::pin(async move {
        let outcome = if *is_queue {
            admin.replace_queue(name, &progress).await.map(|is_whole| {
        *note = (!is_whole).then(|| format!(
            "the queue {name:?} delivers everything from its oldest unfinished record again, and cannot redrive its dead \
             records, because release 0.1.1 keeps only its start offsets"
        ));
    })
        } else {
            admin
                .commit_group_offsets(name, &committed)
                .await
                .and_then(|all| all.into_iter().try_for_each(|(.., outcome)| outcome))
        };
        outcome.map_err(|error| {
            refused(
                format!("the offsets of group {name} cannot be restored: {error}"),
                "stop its consumers, and run the command again",
            )
        })
    })
}

/// A partition that is being filled.
pub(super) struct Target<'a> {
    admin: &'a Admin,
    backup_id: Uuid,
    pub topic: &'a Topic,
    pub index: i32,
    pub partition: &'a Partition,
    /// The committed end of the new log.
    end: i64,
}

impl Target<'_> {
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
                piece.end += header.size_in_bytes();
                if header.next_offset() <= self.end {
                    piece.start = piece.end;
                }
            }
            progress("restoring", piece.start as u64);
            batches = batches.slice(piece.start..);
            if !piece.is_empty() {
                self.append(batches.slice(..piece.len()), -1).await?;
            }
        }
        Ok(())
    }

    async fn fill(&mut self, directory: &Directory, progress: Progress<'_>) -> Result {
        let files = &self.partition.files;
        for file in &files[files.partition_point(|file| file.end <= self.end)..] {
            let mut reader = file.open(directory)?;
            while let Some(piece) = reader.next(self.end)? {
                self.add_batches(piece.into(), progress).await?;
            }
        }
        Ok(())
    }

    async fn close(mut self) -> Result {
        let Partition { start, end, .. } = *self.partition;
        self.append(if self.end < end { empty_batch(end - 1) } else { Bytes::new() }, start).await?;
        self.require_end(end)
    }
}

/// Returns a batch without records, which gives a log its end after the records there were deleted.
fn empty_batch(base_offset: i64) -> Bytes {
    sealed(BatchHeader { base_offset, last_offset_delta: 0, ..BatchHeader::EMPTY }, &[])
}

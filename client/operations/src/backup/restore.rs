//! Fills a new cluster from a backup. Every step can be repeated, so a second run continues an interrupted one.

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use tidemark_client::{
    Admin,
    admin::CommittedOffset,
    wire::{
        backup::{AlterRestoreRequest, BEGIN, CONFIRM, FINISH, RestoreAppendRequest, RestoredTopic},
        progress::PartitionProgress,
    },
};
use tidemark_record::{BatchHeader, builder::sealed};

use super::{
    Directory, Manifest, Progress,
    manifest::{Group, Partition, Topic, uuid},
    retry::{patiently, run_all},
};
use crate::error::{Pending, Result, refused};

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
        let mut jobs = Vec::new();
        for topic in &manifest.topics {
            for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, partition)| partition.end > 0) {
                let request = RestoreAppendRequest {
                    backup_id: request.backup_id,
                    topic_id: uuid(&topic.id),
                    partition: index,
                    ..Default::default()
                };
                jobs.push(Target { admin, topic: &topic.name, request }.fill(directory, partition, progress));
            }
        }
        run_all(jobs).await?;
        let mut notes = vec![None; manifest.groups.len()];
        run_all(manifest.groups.iter().zip(&mut notes).map(|(group, note)| commit(admin, group, note)).collect())
            .await?;
        let of_cluster = take_step(admin, &AlterRestoreRequest { step: FINISH, ..request }).await?;
        Ok(notes.into_iter().flatten().chain(of_cluster).collect())
    })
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

struct Target<'a> {
    admin: &'a Admin,
    topic: &'a str,
    request: RestoreAppendRequest,
}

impl Target<'_> {
    async fn append(&self, expected_end: i64, records: Bytes, start_offset: i64) -> Result<i64> {
        let request = RestoreAppendRequest { expected_end, records, start_offset, ..self.request.clone() };
        patiently(|| async { Ok(self.admin.restore_append(self.topic, &request).await?) }).await
    }

    async fn fill(self, directory: &Directory, partition: &Partition, progress: Progress<'_>) -> Result {
        let mut end = self.append(0, Bytes::new(), -1).await?;
        while let Some(file) = partition.files.iter().find(|file| file.end > end) {
            let mut reader = file.open(directory)?;
            while let Some((piece, piece_end)) = reader.next(end)? {
                progress("restoring", piece.len() as u64);
                end = self.append(end, piece.into(), -1).await?;
                // A change of the leader has kept only some of the batches.
                if end < piece_end {
                    break;
                }
            }
        }
        let filler = if end < partition.end { empty_batch(partition.end - 1) } else { Bytes::new() };
        match self.append(end, filler, partition.start).await? {
            end if end >= partition.end => Ok(()),
            end => Err(refused(
                format!("partition {}-{} ends at offset {end}", self.topic, self.request.partition),
                "run the command again",
            )),
        }
    }
}

/// Returns a batch without records, which gives a log its end after the records there were deleted.
fn empty_batch(base_offset: i64) -> Bytes {
    sealed(BatchHeader { base_offset, last_offset_delta: 0, ..BatchHeader::EMPTY }, &[])
}

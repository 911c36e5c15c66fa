//! Fills a new cluster from a backup. Every step can be repeated, so a second run continues an interrupted one.

use base64::{Engine, prelude::BASE64_STANDARD};
use tidemark_client::{
    Admin,
    admin::CommittedOffset,
    wire::{
        backup::{AlterRestoreRequest, BEGIN, CONFIRM, FINISH, RestoredTopic},
        progress::PartitionProgress,
    },
};

use super::{
    Directory, Manifest, Progress,
    manifest::{Group, Topic, uuid},
    retry::{patiently, run_all},
    target::Target,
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
        let partitions = manifest.partitions().filter(|(.., partition)| partition.end > 0);
        let targets = Target::open_all(admin, request.backup_id, partitions.collect()).await?;
        Ok(Self { admin, manifest, request, targets })
    }

    /// Opens the cluster to clients, once the targets have all their batches. Returns what differs from the backup.
    pub async fn finish(self) -> Result<Vec<String>> {
        let Self { admin, manifest, request, mut targets } = self;
        run_all(targets.iter_mut().map(|target| target.close(target.partition.start..target.partition.end)).collect())
            .await?;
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
pub(super) fn commit<'a>(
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

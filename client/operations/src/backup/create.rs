//! Adds a backup to a directory, and copies only what the last one lacks.

use std::path::Path;

use tidemark_client::{Client, wire::backup::ExportMetadataResponse};

use super::{
    Directory, Manifest, Progress,
    copy::Copier,
    manifest::{Topic, uuid},
    retry::{patiently, run_all},
    snapshot::snapshot,
};
use crate::{
    error::{Pending, Result, refused},
    topic::{ByPartition, sizes},
};

const ROUNDS_MAX: usize = 10;
/// Files that exceed twice the size of their partition by this much are replaced, because most of them is compacted away.
const SURPLUS_BYTES: u64 = 4 << 20;

/// A complete backup.
pub struct Created {
    /// Its manifest.
    pub manifest: Manifest,
    /// The bytes that were read from the cluster.
    pub copied_bytes: u64,
    /// What was left out or found damaged, in sentences.
    pub notes: Vec<String>,
}

/// Makes a backup, and then deletes all but the newest `keep`. With `trusts_files`, it checks only the sizes of the files
/// that it takes over from the last backup.
pub fn create<'a>(
    client: &'a Client,
    path: &'a Path,
    keep: usize,
    trusts_files: bool,
    progress: Progress<'a>,
) -> Pending<'a, Created> {
    Box::pin(async move {
        // A caller without the permission leaves nothing behind.
        let exported = client.admin().export_metadata().await?;
        let (directory, mut notes) = (Directory::prepare(path)?, Vec::new());
        let last_number = directory.numbers()?.pop();
        let last = last_number.map(|number| directory.manifest(Some(number)));
        let last = last.and_then(|last| {
            last.map_err(|error| notes.push(format!("everything is copied again, because {error}"))).ok()
        });
        last.iter().try_for_each(|last| check_same_cluster(path, last, &exported))?;
        let was_interrupted = directory.was_interrupted();
        let (unfinished, mut last) = (directory.begin()?, last.unwrap_or_default());
        let copier = Copier { client, directory: &directory, progress, bytes: 0.into(), overtaken: Default::default() };
        notes.extend(drop_unfit_files(&copier, &mut last, &sizes(&client.admin(), None).await, trusts_files));
        if was_interrupted {
            // The disk may be full. Older backups stay if the last one is damaged, and an error recurs below.
            let _ = directory.prune(if notes.is_empty() { keep } else { usize::MAX });
        }
        let manifest = Manifest { number: last_number.unwrap_or(0) + 1, ..copy_all(&copier, last).await? };
        directory.complete(unfinished, &manifest)?;
        notes
            .extend(directory.prune(keep).err().map(|error| format!("unused files were not deleted, because {error}")));
        notes.extend(manifest.warnings());
        let volatile = manifest.topics.iter().filter(|topic| topic.is_volatile);
        notes.extend(
            volatile.map(|topic| format!("the records of {} are left out, because the topic is volatile", topic.name)),
        );
        Ok(Created { manifest, copied_bytes: copier.bytes.into_inner(), notes })
    })
}

/// Returns a sentence for each partition with a damaged file.
fn drop_unfit_files(copier: &Copier<'_>, last: &mut Manifest, sizes: &ByPartition, trusts_files: bool) -> Vec<String> {
    let (Copier { directory, progress, .. }, mut notes) = (copier, Vec::new());
    for Topic { name, partitions, .. } in &mut last.topics {
        for (index, files) in (0..).zip(partitions.iter_mut().map(|partition| &mut partition.files)) {
            let size = sizes.get(&(name.clone(), index)).map(|size| *size as u64);
            if size.is_some_and(|size| files.iter().map(|file| file.bytes).sum::<u64>() > 2 * size + SURPLUS_BYTES) {
                files.clear();
            }
            let damaged = files.iter().position(|file| {
                if trusts_files { file.open(directory).is_err() } else { file.verify(directory, progress).is_err() }
            });
            if let Some(place) = damaged {
                notes.push(format!(
                    "backup {} has a damaged file of partition {name}-{index}, which the new one does not use",
                    last.number
                ));
                files.truncate(place);
            }
        }
    }
    notes
}

async fn copy_all(copier: &Copier<'_>, mut last: Manifest) -> Result<Manifest> {
    let (mut overtaken, mut losses) = (String::new(), Vec::new());
    for round in 0..ROUNDS_MAX {
        let mut next = patiently(|| snapshot(copier.client)).await?;
        if round > 0 {
            losses.extend(last.topics.iter().filter_map(|topic| loss(topic, &next)));
        }
        let mut jobs = Vec::new();
        for Topic { name, id, partitions, .. } in &mut next.topics {
            let earlier = last.topic(name, id);
            for (index, partition) in partitions.iter_mut().enumerate() {
                partition.files =
                    earlier.and_then(|topic| Some(topic.partitions.get(index)?.files.clone())).unwrap_or_default();
                jobs.push(copier.extend(((name, uuid(id)), index as i32), partition, round == 0));
            }
        }
        run_all(jobs).await?;
        match copier.overtaken.lock().take() {
            Some(topic) => (overtaken, last) = (topic, next),
            None => return Ok(Manifest { losses, ..next }),
        }
    }
    Err(refused(
        format!("topic {overtaken} loses records faster than they can be copied"),
        "raise its retention or its min.compaction.lag.ms",
    ))
}

/// Says what a topic has lost between two rounds.
fn loss(Topic { name, id, partitions, is_volatile }: &Topic, next: &Manifest) -> Option<String> {
    let Some(now) = next.topic(name, id) else {
        return Some(format!("topic {name}, which was deleted while it ran"));
    };
    let lost: i64 =
        partitions.iter().zip(&now.partitions).map(|(then, now)| (now.start.min(then.end) - then.start).max(0)).sum();
    (lost > 0 && !is_volatile).then(|| format!("{lost} offsets of topic {name}, which were deleted while it ran"))
}

/// A cluster that waits for its restore has the old id, and its empty backups must not displace the real ones.
fn check_same_cluster(path: &Path, last: &Manifest, now: &ExportMetadataResponse) -> Result {
    let (path, other, own) = (path.display(), &last.cluster_id, &now.cluster_id);
    if other != own {
        Err(refused(
            format!("{path} has the backups of cluster {other}, and this is cluster {own}"),
            "give each cluster its own directory",
        ))
    } else if !last.topics.is_empty()
        && now.topics.iter().all(|topic| last.topic(&topic.name, &topic.id.to_string()).is_none())
    {
        Err(refused(
            format!("the cluster has none of the topics of the last backup in {path}, so it may have lost its data"),
            "restore that backup, or name a new directory",
        ))
    } else {
        Ok(())
    }
}

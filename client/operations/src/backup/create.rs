//! Adds a backup to a directory, and copies only what the last one lacks. `bucket` uses the same steps for format 2.

use std::path::Path;

use tidemark_client::{Client, wire::backup::ExportMetadataResponse};

use super::{
    CreateOptions, Directory, Expiry, Manifest, Progress,
    bucket::{SlicesByPartition, tiered_ends},
    copy::{Copier, Output},
    journal::Journal,
    manifest::{Topic, uuid},
    one_topic::Inventory,
    retry::{patiently, run_all},
    snapshot::snapshot,
    unknown,
};
use crate::{
    error::{Pending, Result, refused},
    topic::sizes,
};

pub(super) const RESUMES: &str = "this run has continued with what an interrupted one had copied";
const ROUNDS_MAX: usize = 10;
/// Files that exceed twice the size of their partition by this much are replaced, because most of them is compacted away.
const SURPLUS_BYTES: u64 = 4 << 20;

/// A new backup.
pub struct Created {
    /// Its manifest.
    pub manifest: Manifest,
    /// The bytes that were read from the cluster.
    pub copied_bytes: u64,
    /// What was left out or found damaged, in sentences.
    pub notes: Vec<String>,
}

/// Makes a backup, and then deletes all but the newest `keep`. With `trusts_files`, it checks only the sizes of the files
/// that it takes over from the last backup. If a broker cannot read some records, the backup is stored without them, and
/// the result is an error.
pub fn create<'a>(
    client: &'a Client,
    path: &'a Path,
    keep: usize,
    trusts_files: bool,
    progress: Progress<'a>,
) -> Pending<'a, Created> {
    let options = CreateOptions { keep, trusts_files, progress, ..CreateOptions::default() };
    Box::pin(async move { create_with(client, path, options).await?.require_complete() })
}

/// Makes a backup, which may be incomplete.
pub async fn create_with(client: &Client, path: &Path, options: CreateOptions<'_>) -> Result<Created> {
    // A caller without the permission leaves nothing behind.
    let exported = client.admin().export_metadata().await?;
    let directory = Directory::prepare(path)?;
    let last_number = directory.numbers()?.pop();
    let mut notes = Vec::new();
    let mut last = Manifest::default();
    match last_number.map(|number| directory.manifest(Some(number))) {
        Some(Ok(found)) => {
            check_same_cluster(client, &path.to_string_lossy(), &found, &exported).await?;
            last = found;
        }
        Some(Err(error)) => notes.push(format!("everything is copied again, because {error}")),
        None => {}
    }
    let was_interrupted = directory.was_interrupted();
    let mut journal = Journal::open(&directory)?;
    let unfinished = directory.begin()?;
    drop_surplus_files(client, &mut last).await;
    notes.extend(drop_damaged_files(&directory, &mut last, options.trusts_files, options.progress));
    let synced = last.files().map(|file| (file.number, file.bytes)).collect();
    let resumed = journal.resume(&last, &exported.topics, options.progress);
    journal.give_up_rest(&resumed)?;
    // The disk may be full. Older backups stay if the last one is damaged, and an error recurs below.
    if was_interrupted && notes.is_empty() {
        directory.retire(options.keep).iter().flatten().for_each(|sentence| (options.notify)(sentence));
        let _ = directory.delete_retired();
    }
    if resumed.files().ne(last.files()) {
        notes.push(RESUMES.to_owned());
    }
    let copier = Copier::new(client, Output::Files(&journal), options);
    let copied = copy_all(&copier, resumed, &SlicesByPartition::new()).await;
    let copied_bytes = copier.bytes.into_inner();
    if journal.is_disk_full() {
        // The next run may need other records instead of these, and would find no room for them.
        journal.give_up_rest(&last)?;
    }
    let manifest = Manifest { number: last_number.unwrap_or(0) + 1, ..copied? };
    directory.complete(unfinished, &manifest, &synced)?;
    if let Err(error) = journal.close(&manifest).and_then(|()| prune(&directory, options.keep, &mut notes)) {
        notes.push(format!("unused files were not deleted, because {error}"));
    }
    Ok(Created::new(manifest, copied_bytes, notes))
}

fn prune(directory: &Directory, keep: usize, notes: &mut Vec<String>) -> Result {
    notes.extend(directory.retire(keep)?);
    directory.delete_retired()?;
    let names = Vec::from_iter(directory.unknown()?.into_iter().map(|one| one.name));
    notes.extend(unknown::warning(&directory.path.to_string_lossy(), &names));
    Ok(())
}

/// Says what a backup with `keep` would delete if it could read all records. It writes nothing.
pub async fn plan(client: &Client, path: &Path, keep: usize) -> Result<Expiry> {
    let exported = client.admin().export_metadata().await?;
    if !path.exists() {
        return Ok(Expiry::new(keep));
    }
    let directory = Directory::open(path)?;
    if let Ok(last) = directory.manifest(None) {
        check_same_cluster(client, &path.to_string_lossy(), &last, &exported).await?;
    }
    directory.expiry(keep, Some(&patiently(|| snapshot(client)).await?))
}

impl Created {
    pub(super) fn require_complete(self) -> Result<Self> {
        let Some(gap) = self.manifest.gaps().next() else { return Ok(self) };
        Err(refused(
            format!("backup {} is stored, but lacks {gap}", self.manifest.number),
            "`tidemark cluster status --check` shows the cause, and a later backup copies these records once they can be read",
        ))
    }

    pub(super) fn new(manifest: Manifest, copied_bytes: u64, mut notes: Vec<String>) -> Self {
        notes.extend(manifest.warnings());
        let volatile = manifest.topics.iter().filter(|topic| topic.is_volatile);
        notes.extend(
            volatile.map(|topic| format!("the records of {} are left out, because the topic is volatile", topic.name)),
        );
        Self { manifest, copied_bytes, notes }
    }
}

/// Forgets the files of the partitions that have become much smaller than these.
pub(super) async fn drop_surplus_files(client: &Client, last: &mut Manifest) {
    let admin = client.admin();
    let (sizes, mut places, mut candidates) = (sizes(&admin, None).await, Vec::new(), Vec::new());
    for Topic { name, partitions, .. } in &mut last.topics {
        for (index, partition) in (0..).zip(partitions) {
            let bytes: u64 = partition.files.iter().map(|file| file.bytes).sum();
            if sizes.get(&(name.clone(), index)).is_some_and(|size| bytes > 2 * *size as u64 + SURPLUS_BYTES) {
                places.push((name.as_str(), index));
                candidates.push(partition);
            }
        }
    }
    // The size of a tiered partition is only that of its local part.
    for (partition, tiered_end) in candidates.into_iter().zip(tiered_ends(&admin, &places).await) {
        if matches!(tiered_end, Ok(None)) {
            partition.files.clear();
        }
    }
}

/// Returns a sentence for each partition with a damaged file.
fn drop_damaged_files(
    directory: &Directory,
    last: &mut Manifest,
    trusts_files: bool,
    progress: Progress<'_>,
) -> Vec<String> {
    let mut notes = Vec::new();
    for Topic { name, partitions, .. } in &mut last.topics {
        for (index, files) in (0..).zip(partitions.iter_mut().map(|partition| &mut partition.files)) {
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

/// Copies what is neither in `last` nor in `slices`, and returns a manifest without a number.
pub(super) async fn copy_all(copier: &Copier<'_>, mut last: Manifest, slices: &SlicesByPartition) -> Result<Manifest> {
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
                partition.slices = slices.get(&(uuid(id), index as i32)).filter(|own| own.fits(partition)).cloned();
                let earlier = earlier.and_then(|topic| topic.partitions.get(index));
                let earlier = earlier.filter(|earlier| earlier.copied_start() <= partition.copied_start());
                if let Some(earlier) = earlier {
                    partition.take_over(earlier);
                }
                jobs.push(copier.extend(((name, uuid(id)), index as i32), partition, round == 0));
            }
        }
        run_all(jobs).await?;
        match copier.overtaken.lock().take() {
            Some(topic) => (overtaken, last) = (topic, next),
            None => {
                next.losses.extend(losses);
                next.declare_gaps();
                return Ok(next);
            }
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

/// Whether `topic restore` has given a new id to every topic of a backup.
async fn has_restored_all(client: &Client, backup: &Manifest) -> bool {
    let inventory = Inventory::query(&client.admin(), None).await.unwrap_or_default();
    let origins = || inventory.topics.values().filter_map(|one| one.topic.origin.as_ref());
    backup.topics.iter().all(|topic| origins().any(|origin| origin.involves(uuid(&topic.id))))
}

/// A cluster that waits for its restore has the old id, and its empty backups must not displace the real ones.
pub(super) async fn check_same_cluster(
    client: &Client,
    path: &str,
    last: &Manifest,
    now: &ExportMetadataResponse,
) -> Result {
    let (other, own) = (&last.cluster_id, &now.cluster_id);
    if other != own {
        Err(refused(
            format!("{path} has the backups of cluster {other}, and this is cluster {own}"),
            "give each cluster its own directory",
        ))
    } else if !last.topics.is_empty()
        && now.topics.iter().all(|topic| last.topic(&topic.name, &topic.id.to_string()).is_none())
        && !has_restored_all(client, last).await
    {
        Err(refused(
            format!("the cluster has none of the topics of the last backup in {path}, so it may have lost its data"),
            "restore that backup, or name a new directory",
        ))
    } else {
        Ok(())
    }
}

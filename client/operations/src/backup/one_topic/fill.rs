//! Creates the topic, copies its records and the positions of its groups, and opens it. A second run continues the first.

use std::ops::Range;

use tidemark_client::{
    Admin,
    admin::{TransactionDescription, TransactionFilter},
    wire::{
        amount::Amount,
        undo::{BEGIN, FINISH},
    },
};
use uuid::Uuid;

use super::{Files, Inventory, Plan, Restorable, Source, copy::Copier, plan::take_step};
use crate::{
    OperationError,
    backup::{
        Manifest, Progress,
        manifest::{Partition, Topic},
        retry::{patiently, run_all},
        target::Target,
    },
    error::{Result, refused},
};

const MARKERS_LOST: &str = "warning: the topic has transactions, and one whose marker is among the missing records ends like its \
    producer's next one, so aborted records may be visible";

/// A topic that is open to clients again.
#[derive(Debug)]
pub struct Restored {
    /// The records that have returned.
    pub amount: Amount,
    /// Whether it is a mirror's copy.
    pub is_copy: bool,
    /// The number of groups and queues that have their positions back.
    pub groups: usize,
    /// What is missing, in sentences.
    pub warnings: Vec<String>,
}

impl Plan {
    /// Reads the whole source if the restore closes a topic with records, so that a fault leaves that one alone.
    pub async fn verify(&mut self, admin: &Admin, progress: Progress<'_>) -> Result {
        match &self.source {
            Source::Backup(Files::Directory(directory), manifest) if !self.options.accepts_gaps => {
                return directory.verify(manifest, progress).map_err(|error| match error {
                    OperationError::Refused { cause, .. } => {
                        refused(cause, "choose another --backup, or add --force to restore the rest")
                    }
                    other => other,
                });
            }
            _ if self.replaced.is_none_or(|replaced| replaced.amount.records == 0) => return Ok(()),
            _ => {}
        }
        let copier = Copier::new(admin, &self.options, progress);
        let topic = self.new_topic(Uuid::nil(), self.source.partitions());
        let mut targets = Vec::from_iter(places(&topic).map(|place| Target::for_trial(admin, place)));
        match &mut self.source {
            Source::Backup(files, manifest) => copier.copy_backup(files, manifest, &mut targets).await,
            Source::SetAside(source) => copier.copy_set_aside(source, &mut targets).await,
        }
    }

    /// Restores the topic. After an error, it may exist and be closed to clients.
    pub async fn run(&mut self, admin: &Admin, progress: Progress<'_>) -> Result<Restored> {
        let created = take_step(admin, &self.request, BEGIN).await?;
        let topic = self.new_topic(created.topic_id, created.partitions as usize);
        let Self { source, options, request, .. } = self;
        let inventory = Inventory::query(admin, Some(vec![options.topic.clone(), options.name.clone()])).await?;
        let unknown =
            || refused(format!("a broker does not know the restore of {} yet", options.name), "run the command again");
        let origin = inventory.origin_of(&options.name).ok_or_else(unknown)?;
        let ids = origin.set_aside_sources();
        let set_aside = ids.map(|id| inventory.topics.get(&id).ok_or_else(unknown)).collect::<Result<Vec<_>>>()?;

        let mut targets = Target::open_all(admin, request.restore_id, places(&topic).collect()).await?;
        let copier = Copier::new(admin, options, progress);
        if let Source::Backup(files, manifest) = source {
            copier.copy_backup(files, manifest, &mut targets).await?;
        }
        for topic in &set_aside {
            inventory.check(topic, &Vec::from_iter(targets.iter().map(|target| target.end)), &copier.gaps)?;
            copier.copy_set_aside(topic, &mut targets).await?;
        }
        if let Some(last) = set_aside.last().filter(|last| last.topic.name == options.name && !created.is_copy) {
            // If the coordinators cannot be asked, the transactions are aborted with a warning.
            request.open_producers = patiently(|| open_producers(admin, last)).await.unwrap_or_default();
            take_step(admin, request, BEGIN).await?;
        }
        let gaps = copier.gaps;
        request.has_gaps = !gaps.warnings().is_empty();
        let closings = targets.iter_mut().map(|target| {
            let Range { start, end } = bounds(target, &set_aside);
            // Offsets without records at the front would count as records later.
            let first = if target.end == 0 { Some(end) } else { target.first_offset };
            target.close(first.filter(|_| request.has_gaps).map_or(start, |first| first.max(start))..end)
        });
        run_all(closings.collect()).await?;

        let mut restored =
            Restored { amount: source.amount(), is_copy: created.is_copy, groups: 0, warnings: gaps.warnings() };
        restored.amount.records -= gaps.unreadable.into_inner().min(restored.amount.records);
        if let aborted @ 1.. = targets.iter().filter(|target| target.end > bounds(target, &set_aside).end).count() {
            restored.warnings.push(format!(
                "warning: {aborted} of the partitions ended within a transaction, whose records count as aborted"
            ));
        }
        if let [source, joined] = set_aside[..]
            && let Some(earlier) = joined.topic.origin.as_ref().filter(|earlier| earlier.source_id == source.topic.id)
            && let taken @ 1.. =
                source.taken_offsets(earlier, |index| joined.partition(index).bounds().unwrap_or_default().end)
        {
            restored.warnings.push(format!(
                "warning: {taken} records that were written during this command have lost their offsets to restored ones; `tidemark topic restore {} --id {} --as NAME` has them",
                options.name, joined.topic.id
            ));
        }
        if request.has_gaps && targets.iter().any(|target| target.has_transactions) {
            restored.warnings.push(MARKERS_LOST.to_owned());
        }
        let none = Manifest::default();
        let manifest = if let Source::Backup(_, manifest) = source { manifest } else { &none };
        // Under another name, the groups of the source have never read this topic.
        let has_own_name = options.name == options.topic;
        let readers = Vec::from_iter(set_aside.iter().copied().filter(|one| one.topic.name == options.name));
        let replaced = inventory.topics.get(&origin.replaced_id);
        restored
            .move_groups(admin, &options.name, if has_own_name { manifest } else { &none }, &readers, replaced)
            .await;
        request.ends = targets.iter().map(|target| target.end).collect();
        request.metadata.clear();
        take_step(admin, request, FINISH).await.map(|_| restored)
    }

    /// Describes the restored topic, with what a backup has of each partition.
    fn new_topic(&self, id: Uuid, count: usize) -> Topic {
        let mut partitions = match &self.source {
            Source::Backup(_, manifest) => manifest.partitions().map(|(.., partition)| partition.clone()).collect(),
            Source::SetAside(_) => Vec::new(),
        };
        partitions.resize(count, Partition::default());
        Topic { name: self.options.name.clone(), id: id.to_string(), is_volatile: false, partitions }
    }
}

fn places(topic: &Topic) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
    (0..).zip(&topic.partitions).map(move |(index, partition)| (topic, index, partition))
}

fn bounds(target: &Target<'_>, set_aside: &[&Restorable]) -> Range<i64> {
    let of_backup = target.partition.start..target.partition.end;
    let all = set_aside.iter().filter_map(|topic| topic.partition(target.index).bounds());
    let written = [of_backup].into_iter().chain(all).filter(|range| range.end > 0);
    written.reduce(|first, next| first.start..first.end.max(next.end)).unwrap_or_default()
}

/// Returns the producers whose transactions have written to a deleted topic, and have yet to end. Their markers wait until
/// the restored topic is open, so a commit that the producer was told of takes effect.
async fn open_producers(admin: &Admin, source: &Restorable) -> Result<Vec<i64>> {
    let states = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(str::to_owned).into();
    let listed = admin.list_transactions(&TransactionFilter { states, ..Default::default() }).await?;
    let ids = Vec::from_iter(listed.iter().map(|one| one.transactional_id.as_str()));
    let mut producers = Vec::new();
    for (_, described) in admin.describe_transactions(&ids).await {
        let TransactionDescription { producer_id, start_time_ms, partitions, .. } = described?;
        let is_earlier = start_time_ms.is_some_and(|ms| ms <= source.topic.deleted_ms);
        if is_earlier && partitions.iter().any(|(topic, _)| *topic == source.topic.name) {
            producers.push(producer_id);
        }
    }
    Ok(producers)
}

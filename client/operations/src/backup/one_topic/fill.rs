//! Creates the topic, copies its records and the positions of its groups, and opens it. A second run continues the first.

use std::{collections::BTreeMap, ops::Range};

use base64::{Engine, prelude::BASE64_STANDARD};
use tidemark_client::{
    Admin,
    wire::{
        amount::Amount,
        undo::{BEGIN, FINISH, GroupPosition, ReadSetAsideRequest},
    },
};

use super::{
    Files, Gaps, Inventory, Plan, Restorable, Source,
    plan::take_step,
    ranges::{Ranges, Readable},
};
use crate::{
    backup::{
        Manifest, Progress,
        manifest::{Group, Partition, Topic},
        restore::commit,
        retry::{patiently, run_all},
        target::Target,
    },
    error::{Result, refused},
};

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
    /// Restores the topic. After an error, it may exist and be closed to clients.
    pub async fn run(&mut self, admin: &Admin, progress: Progress<'_>) -> Result<Restored> {
        let Self { source, options, request, .. } = self;
        if let Source::Backup(Files::Directory(directory), manifest) = source {
            directory.verify(manifest, progress)?;
        }
        let created = take_step(admin, request, BEGIN).await?;
        let inventory = Inventory::query(admin, Some(vec![options.topic.clone(), options.name.clone()])).await?;
        let unknown =
            || refused(format!("a broker does not know the restore of {} yet", options.name), "run the command again");
        let origin = inventory.origin_of(&options.name).ok_or_else(unknown)?;
        let mut ids = Vec::from_iter(matches!(source, Source::SetAside(_)).then_some(origin.source_id));
        ids.extend(origin.joins_replaced.then_some(origin.replaced_id));
        ids.dedup();
        let set_aside =
            ids.iter().map(|id| inventory.topics.get(id).ok_or_else(unknown)).collect::<Result<Vec<_>>>()?;

        let mut manifest = match source {
            Source::Backup(_, manifest) => Manifest::clone(manifest),
            Source::SetAside(_) => Manifest::default(),
        };
        let mut partitions = manifest.topics.pop().map(|topic| topic.partitions).unwrap_or_default();
        partitions.resize(created.partitions as usize, Partition::default());
        manifest.topics = vec![Topic {
            name: options.name.clone(),
            id: created.topic_id.to_string(),
            is_volatile: false,
            partitions,
        }];
        let mut targets = Target::open_all(admin, request.restore_id, manifest.partitions().collect()).await?;
        let gaps = Gaps::new(options.accepts_gaps);
        gaps.add_those_of(&manifest)?;
        match source {
            Source::Backup(Files::Directory(directory), _) => {
                run_all(targets.iter_mut().map(|target| target.fill(directory, progress)).collect()).await?
            }
            Source::Backup(Files::Store(backups), _) => {
                backups.fill(&manifest, request.source_id, &mut targets, &gaps, progress).await?
            }
            Source::SetAside(_) => {}
        }
        for topic in &set_aside {
            inventory.check(topic, &Vec::from_iter(targets.iter().map(|target| target.end)), &gaps)?;
            run_all(
                targets
                    .iter_mut()
                    .map(|target| copy(admin, topic.partition(target.index), target, &gaps, progress))
                    .collect(),
            )
            .await?;
        }
        run_all(targets.iter_mut().map(|target| target.close(bounds(target, &set_aside))).collect()).await?;

        let mut restored =
            Restored { amount: source.amount(), is_copy: created.is_copy, groups: 0, warnings: gaps.warnings() };
        restored.amount.records -= gaps.unreadable.into_inner().min(restored.amount.records);
        if let aborted @ 1.. = targets.iter().filter(|target| target.end > bounds(target, &set_aside).end).count() {
            restored.warnings.push(format!(
                "warning: {aborted} of the partitions ended within a transaction, whose records count as aborted"
            ));
        }
        if options.name == options.topic {
            restored.commit_all(admin, &groups(&options.name, &manifest, &set_aside)).await;
        }
        request.ends = targets.iter().map(|target| target.end).collect();
        request.metadata.clear();
        take_step(admin, request, FINISH).await.map(|_| restored)
    }
}

impl Restored {
    /// A group with members refuses its offsets, and that must not keep the topic closed.
    async fn commit_all(&mut self, admin: &Admin, groups: &[Group]) {
        for group in groups {
            if commit(admin, group, &mut None).await.is_ok() {
                self.groups += 1;
                continue;
            }
            let offsets = Vec::from_iter(group.offsets.iter().map(|(_, index, offset, _)| format!("{index}:{offset}")));
            self.warnings.push(format!(
                "warning: group {:?} has members or cannot be reached, so it was not moved to its former partition:offset {}; stop it and use `tidemark {} reset`",
                group.name, offsets.join(", "), if group.is_queue { "queue" } else { "group" }
            ));
        }
    }
}

fn bounds(target: &Target<'_>, set_aside: &[&Restorable]) -> Range<i64> {
    let of_backup = target.partition.start..target.partition.end;
    let all = set_aside.iter().filter_map(|topic| topic.partition(target.index).bounds());
    let written = [of_backup].into_iter().chain(all).filter(|range| range.end > 0);
    written.reduce(|first, next| first.start..first.end.max(next.end)).unwrap_or_default()
}

/// Copies one partition. Where a broker's copy is damaged, it takes another's.
async fn copy(admin: &Admin, ranges: Ranges, target: &mut Target<'_>, gaps: &Gaps, progress: Progress<'_>) -> Result {
    for kept in ranges.kept() {
        let mut offset = kept.start.max(target.end);
        while offset < kept.end {
            let first = offset;
            let mut damage = Vec::new();
            for readable in &ranges.readable {
                if readable.offsets.contains(&offset) {
                    damage.extend(copy_range(admin, readable, &mut offset, target, progress).await?);
                }
            }
            if let Some((end, cause)) = damage.into_iter().min().filter(|_| offset == first) {
                gaps.add_unreadable(target.index, offset..end, &cause)?;
                offset = end;
            }
        }
    }
    Ok(())
}

/// Advances `offset` to the end of a range, or to damage. Returns where that ends, and its cause.
async fn copy_range(
    admin: &Admin,
    from: &Readable,
    offset: &mut i64,
    target: &mut Target<'_>,
    progress: Progress<'_>,
) -> Result<Option<(i64, String)>> {
    let mut position = 0;
    while *offset < from.offsets.end {
        let request = ReadSetAsideRequest { number: from.number, offset: *offset, end: from.offsets.end, position };
        let response = patiently(|| async { Ok(admin.read_set_aside(from.broker, &request).await?) }).await?;
        let next_offset = response.next_offset.clamp(*offset + 1, from.offsets.end);
        if let Some(cause) = response.error_message {
            return Ok(Some((next_offset, format!("broker {} reports: {cause}", from.broker))));
        }
        target.add_batches(response.records, progress).await?;
        position = response.position;
        *offset = next_offset;
    }
    Ok(None)
}

/// Returns the positions of all groups in the topic. Those of a later source win.
fn groups(name: &str, manifest: &Manifest, set_aside: &[&Restorable]) -> Vec<Group> {
    let of_backup = manifest.groups.iter().flat_map(|group| {
        let own = group.offsets.iter().enumerate().filter(|(_, (topic, ..))| topic == name);
        own.map(move |(place, (_, index, offset, metadata))| {
            let state = group.states.get(place).cloned().unwrap_or_default();
            ((&group.name, group.is_queue, *index), (*offset, metadata, state))
        })
    });
    let of_brokers = set_aside.iter().flat_map(|one| &one.topic.positions).map(|position| {
        let GroupPosition { group, partition, offset, metadata, state } = position;
        ((group, !state.is_empty(), *partition), (*offset, metadata, BASE64_STANDARD.encode(state)))
    });
    let mut groups = Vec::<Group>::new();
    for ((group, is_queue, index), (offset, metadata, state)) in BTreeMap::from_iter(of_backup.chain(of_brokers)) {
        let known = groups.pop_if(|last| last.name == *group && last.is_queue == is_queue);
        let mut group =
            known.unwrap_or(Group { name: group.clone(), is_queue, offsets: Vec::new(), states: Vec::new() });
        group.offsets.push((name.to_owned(), index, offset, metadata.clone()));
        group.states.push(state);
        groups.push(group);
    }
    groups
}

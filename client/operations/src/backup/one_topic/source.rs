//! Chooses the deletion or the backup that a restore undoes or reads.

use base64::{Engine, prelude::BASE64_STANDARD};
use tidemark_client::wire::{
    amount::{Amount, rough_span},
    undo::{Origin, RestoreTopicRequest},
};
use uuid::Uuid;

use super::{Inventory, Options, Restorable};
use crate::{
    backup::{
        Backups, Directory, Manifest,
        manifest::{OTHERS, Partition, uuid},
    },
    error::{Result, refused},
};

/// The backups of one cluster, in either format.
pub enum Files {
    /// Format 1.
    Directory(Directory),
    /// Format 2.
    Store(Box<Backups>),
}

/// Where the records are.
pub enum Source {
    /// The brokers have them.
    SetAside(Box<Restorable>),
    /// A backup has them. Its manifest is reduced to the one topic.
    Backup(Files, Box<Manifest>),
}

fn amount_of(manifest: &Manifest) -> Amount {
    let amount = |partition: &Partition| {
        let (oldest_ms, newest_ms) = partition.periods.bounds(&(partition.start..partition.end)).unwrap_or_default();
        let unreadable: i64 = partition.unreadable.iter().map(|gap| gap.end - gap.start).sum();
        Amount { records: partition.end - partition.start - unreadable, oldest_ms, newest_ms }
    };
    manifest.partitions().map(|(.., partition)| amount(partition)).sum()
}

impl Source {
    /// Chooses the topic with this id, the one of an interrupted restore, or the last one that has lost records.
    pub fn set_aside(inventory: &Inventory, options: &Options, notes: &mut Vec<String>) -> Result<Self> {
        let name = &options.topic;
        let mut all = Vec::from_iter(
            inventory.topics.values().filter(|one| one.topic.name == *name && one.last_removal_ms().is_some()),
        );
        let has_had_records =
            |one: &Restorable| one.ranges.values().flatten().any(|(_, range)| range.start < range.end);
        let is_whole = |one: &Restorable| !one.topic.origin.as_ref().is_some_and(Origin::is_loading);
        all.sort_by_key(|one| (is_whole(one), has_had_records(one), one.last_removal_ms()));
        // A second run must not bring back the topic that the first one has replaced.
        let earlier = inventory
            .origin_of(&options.name)
            .filter(|origin| origin.is_loading() || all.last().is_some_and(|last| last.topic.id == origin.replaced_id));
        let id = options
            .id
            .or(earlier.filter(|origin| origin.restore_id == origin.source_id).map(|origin| origin.source_id));
        let Some(chosen) = all.iter().rfind(|one| id.is_none_or(|id| one.topic.id == id)) else {
            let named = inventory.topics.values().filter(|one| one.topic.name == *name);
            let cause = match (inventory.silent.first(), named.flat_map(|one| &one.topic.lost_brokers).next()) {
                (Some(id), _) => format!("unless broker {id} has them, which does not answer"),
                _ if options.id.is_some() => "with this id".to_owned(),
                (_, Some(id)) => format!("since broker {id} has left it or lost its disk"),
                _ => format!("from the last {}", rough_span(inventory.undo_ms)),
            };
            return Err(refused(
                format!("the cluster has no deleted records of topic {name} {cause}"),
                "`tidemark topic list --deleted` shows what it has, and --from restores from a backup",
            ));
        };
        if id.is_none() && all.iter().filter(|one| has_had_records(one)).count() > 1 {
            notes.push(format!("several topics had the name {name}, and this is the last; `tidemark topic list --deleted` shows them, and --id chooses one"));
        }
        Ok(Self::SetAside(Box::new((*chosen).clone())))
    }

    /// Chooses the backup with this number, the one of an earlier run, or the newest that has records of the topic.
    pub async fn backup(
        files: Files,
        number: Option<u32>,
        inventory: &Inventory,
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Self> {
        let numbers = match (&files, number) {
            (_, Some(number)) => vec![number],
            (Files::Directory(directory), None) => directory.numbers()?,
            (Files::Store(backups), None) => backups.numbers().to_vec(),
        };
        let earlier = inventory.origin_of(&options.name).filter(|origin| origin.is_loading() || !options.replaces);
        let rank = |one: &Manifest| {
            (earlier.is_some_and(|origin| origin.restore_id == uuid(&one.id)), amount_of(one).records > 0)
        };
        let mut chosen: Option<Manifest> = None;
        let mut fullest = (0, 0);
        for &next in numbers.iter().rev() {
            let read = match &files {
                Files::Directory(directory) => directory.manifest(Some(next)),
                Files::Store(backups) => backups.manifest(Some(next)).await,
            };
            if read.is_err() && chosen.is_some() {
                continue;
            }
            let mut manifest = read?;
            manifest.topics.retain(|topic| topic.name == options.topic);
            fullest = fullest.max((amount_of(&manifest).records, next));
            if !manifest.topics.is_empty() && chosen.as_ref().is_none_or(|known| rank(&manifest) > rank(known)) {
                chosen = Some(manifest);
            }
        }
        let which = number.map_or("no backup there has a".to_owned(), |number| format!("backup {number} has no"));
        let mut manifest = chosen.ok_or_else(|| refused(format!("{which} topic {}", options.topic), OTHERS))?;
        if let (records, number) = fullest
            && records > amount_of(&manifest).records
        {
            notes.push(format!(
                "backup {number} has more records of this topic, {records}; --backup {number} chooses it"
            ));
        }
        if let Files::Store(backups) = &files {
            manifest = backups.decrypt(&backups.manifest(Some(manifest.number)).await?)?;
            manifest.topics.retain(|topic| topic.name == options.topic);
        }
        Ok(Self::Backup(files, Box::new(manifest)))
    }

    /// Returns the records that it has.
    pub fn amount(&self) -> Amount {
        match self {
            Self::SetAside(restorable) => restorable.amount(),
            Self::Backup(_, manifest) => amount_of(manifest),
        }
    }

    /// Returns the offset after the last one that it has had in a partition.
    pub(super) fn end_of(&self, index: i32) -> i64 {
        match self {
            Self::SetAside(restorable) => restorable.partition(index).bounds().unwrap_or_default().end,
            Self::Backup(_, manifest) => {
                manifest.topics.first().and_then(|topic| topic.partitions.get(index as usize)).map_or(0, |one| one.end)
            }
        }
    }

    pub(super) fn partitions(&self) -> usize {
        match self {
            Self::SetAside(restorable) => restorable.topic.partitions.len(),
            Self::Backup(_, manifest) => manifest.partitions().count(),
        }
    }

    pub(super) fn request(&self, options: &Options) -> RestoreTopicRequest {
        let request = RestoreTopicRequest {
            name: options.name.clone(),
            replication_factor: options.replication_factor,
            ..Default::default()
        };
        match self {
            Self::SetAside(one) => RestoreTopicRequest {
                restore_id: one.topic.id,
                source_id: one.topic.id,
                undoes_shortening: one.has_expired_records(),
                ..request
            },
            Self::Backup(_, manifest) => RestoreTopicRequest {
                restore_id: uuid(&manifest.id),
                source_id: manifest.topics.first().map_or(Uuid::nil(), |topic| uuid(&topic.id)),
                metadata: BASE64_STANDARD.decode(&manifest.metadata).unwrap_or_default().into(),
                ..request
            },
        }
    }
}

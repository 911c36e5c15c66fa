//! Expires snapshots, and deletes the objects that no reader can need any more.
//!
//! Each version names only objects of its predecessor and objects that were written for it. So if an object was written for
//! the first mark's version or an earlier one, and that mark's snapshot does not name it, then no later version can.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    Table, avro,
    manifest::Manifest,
    metadata::{Metadata, VERSIONS_KEPT},
    objects::{self, BIRTHS, DATA, MANIFESTS, METADATA, version_of_metadata},
    snapshot::Change,
    state::Mark,
};
use crate::failure::Failure;

/// Files stay longer than their snapshots by about one part in this many.
const MARKS_PER_LIFE: i64 = 8;
/// The most objects that are deleted at once.
const DELETIONS_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Sweeper {
    /// The version of the mark up to which it has deleted.
    swept: u64,
}

impl Sweeper {
    /// The table must not have changed since its refresh, which proves that its version is a real one. A writer that has
    /// slept may create a version again that was deleted long ago.
    pub async fn step(&mut self, table: &mut Table) -> Result<(), Failure> {
        let is_old = |name: &&String| {
            let version = version_of_metadata(name).or_else(|| Some(objects::parse(name)?.0));
            version.is_some_and(|version| version + VERSIONS_KEPT <= table.version)
        };
        delete(table, METADATA, table.listed.iter().filter(is_old).cloned().collect()).await?;
        if let Some(mark) = table.state.marks.first().filter(|mark| mark.version > self.swept) {
            sweep(table, mark).await?;
            self.swept = mark.version;
        }
        // While rows arrive, their commits expire the snapshots.
        if table.marks_for(&table.metadata, table.terms.environment.now_ms()) != table.state.marks {
            table.commit(table.state.clone(), Change::default()).await?;
        }
        Ok(())
    }
}

impl Table {
    /// Returns the time up to which replaced snapshots have expired.
    pub(super) fn expiry_ms(&self, now_ms: i64) -> i64 {
        now_ms - self.terms.snapshot_life.as_millis() as i64
    }

    /// Returns the marks of a version with this metadata. No snapshot that stays is older than the first mark.
    pub(super) fn marks_for(&self, metadata: &Metadata, now_ms: i64) -> Vec<Mark> {
        let mut marks = self.state.marks.clone();
        marks.iter_mut().for_each(|mark| mark.at_ms = mark.at_ms.min(now_ms));
        let Some(current) = metadata.snapshots.last() else { return marks };
        let expiry_ms = self.expiry_ms(now_ms);
        let is_due = |last: &Mark| {
            last.version < current.sequence_number && now_ms - last.at_ms >= (now_ms - expiry_ms) / MARKS_PER_LIFE
        };
        if marks.last().is_none_or(is_due) {
            let manifest_list = current.manifest_list.clone();
            marks.push(Mark { version: current.sequence_number, at_ms: now_ms, manifest_list });
        }
        let oldest = metadata.snapshots[metadata.expired(expiry_ms)].sequence_number;
        let expired = marks.iter().skip(1).take_while(|next| next.at_ms <= expiry_ms && next.version <= oldest).count();
        marks.split_off(expired)
    }
}

/// It stands for an object, and takes less memory than its name.
fn key_of(name: &str) -> Option<(u64, u64)> {
    let (version, digits) = objects::parse(name)?;
    Some((version, u64::from_str_radix(&digits[..16], 16).ok()?))
}

async fn sweep(table: &Table, mark: &Mark) -> Result<(), Failure> {
    let objects = &table.objects;
    let mut needed = BTreeSet::from_iter(key_of(&mark.manifest_list));
    for manifest in avro::read::<Manifest>(objects, &mark.manifest_list).await? {
        needed.extend(key_of(&manifest.manifest_path));
        needed.extend(manifest.read(objects).await?.iter().filter_map(|entry| key_of(&entry.data_file.file_path)));
    }
    needed.extend(table.state.positions.0.values().filter_map(|topic| key_of(topic.births.as_ref()?)));
    for folder in [DATA, MANIFESTS, BIRTHS] {
        let mut token = None;
        loop {
            let page = objects.store.list_page(folder, token).await?;
            let mut names: Vec<_> = page.listing.objects.into_iter().map(|object| object.name).collect();
            names.retain(|name| key_of(name).is_some_and(|key| key.0 <= mark.version && !needed.contains(&key)));
            delete(table, folder, names).await?;
            token = page.next;
            if token.is_none() {
                break;
            }
        }
    }
    Ok(())
}

async fn delete(table: &Table, folder: &str, names: Vec<String>) -> Result<(), Failure> {
    let deletions = stream::iter(names).map(|name| {
        let store = table.objects.store.clone();
        let name = format!("{folder}/{name}");
        async move { store.delete(&name).await }
    });
    Ok(deletions.buffer_unordered(DELETIONS_MAX).try_collect().await?)
}

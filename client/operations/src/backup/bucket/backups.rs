//! Opens the backups or recovery points in a store, and reads their manifests and packs.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::wire::slice::Slice;
use tidemark_record::{BatchHeader, batch};
use tidemark_store::SharedStore;

use super::{
    Identities,
    folder::{Folder, manifest_name, manifest_numbers},
    generations::{choose, parse_generation, points_folder},
    pack::{Content, Pack, PackName, Section},
    series::Series,
    verify::Verified,
};
use crate::{
    OperationError,
    backup::{
        AT_ONCE, Manifest,
        manifest::{DAMAGED, OTHERS},
    },
    error::{Result, refused},
};

/// Packs of up to this size together are downloaded at once.
const GROUP_BYTES: u64 = 64 << 20;

/// The backups in format 2 that a store had when it was opened. Reading them writes nothing to the store.
pub struct Backups {
    /// The slices of a recovery point are below this URL.
    pub(super) cluster: SharedStore,
    pub(super) identities: Identities,
    pub(super) verified: Verified,
    pub(super) folder: Folder,
    numbers: Vec<u32>,
    /// The older manifests that the newest one does not mention.
    pub(super) unlisted: Vec<u32>,
    notes: Vec<String>,
    /// The listing of the packs, once it has been needed.
    sizes: Option<BTreeMap<PackName, u64>>,
}

impl Backups {
    /// Opens a folder of backups, or the URL of a cluster. `generation` comes from [`super::split_points_url`], and
    /// `format_time` writes the times in messages.
    ///
    /// # Errors
    /// A request fails, or the URL of a cluster does not tell which recovery points are meant.
    pub async fn open(
        store: SharedStore,
        generation: Option<u64>,
        identities: Identities,
        format_time: fn(i64) -> String,
    ) -> Result<Self> {
        let mut folder =
            generation.map_or_else(|| Folder(store.clone()), |generation| points_folder(&store, generation));
        let top = folder.0.list("").await?;
        let (mut numbers, mut notes) = (manifest_numbers(&top), Vec::new());
        let generations = Vec::from_iter(top.folders.iter().filter_map(|name| parse_generation(name)));
        if !generations.is_empty() {
            if numbers.is_empty() {
                (folder, notes) = choose(&store, generations, format_time).await?;
                numbers = folder.numbers().await?;
            } else {
                notes.extend(generations.iter().map(|one| {
                    format!("the points in {} are passed over for the backups", points_folder(&store, *one).0.url())
                }));
            }
        }
        let mut unlisted = Vec::new();
        if let Some(newest) = folder.newest(&numbers).await? {
            unlisted
                .extend(numbers.range(..newest.manifest.number).filter(|one| !newest.manifest.catalog.mentions(**one)));
            notes.extend(unlisted.iter().map(|number| {
                format!("backup {number} is passed over, because the newest one does not know it; --backup {number} reads it")
            }));
            numbers.retain(|number| *number >= newest.manifest.number || newest.manifest.catalog.keeps(*number));
        }
        Ok(Self {
            cluster: store,
            identities,
            verified: Verified::default(),
            folder,
            numbers: Vec::from_iter(numbers),
            unlisted,
            notes,
            sizes: None,
        })
    }

    /// Returns a sentence for each generation of recovery points and each backup that was passed over.
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// Returns the numbers of the backups in ascending order.
    pub fn numbers(&self) -> &[u32] {
        &self.numbers
    }

    /// Returns whether a writer has deleted an old backup since the store was opened.
    pub async fn was_deleted(&self, number: u32) -> bool {
        self.numbers.last() != Some(&number)
            && self
                .folder
                .numbers()
                .await
                .is_ok_and(|now| now.iter().find(|one| !self.unlisted.contains(one)) > Some(&number))
    }

    /// Reads the manifest of one backup, or of the newest. This needs no key.
    ///
    /// # Errors
    /// There is none, or it is damaged.
    pub async fn manifest(&self, number: Option<u32>) -> Result<Manifest> {
        let url = self.folder.0.url();
        let none = || {
            refused(format!("{url} has no complete backup"), "check the URL, or make one with `tidemark backup create`")
        };
        let number = number.or(self.numbers.last().copied()).ok_or_else(none)?;
        if !self.numbers.contains(&number) && !self.unlisted.contains(&number) {
            return Err(refused(format!("{url} has no backup {number}"), OTHERS));
        }
        let found = self.folder.manifest(number).await?.map(|found| found.manifest);
        found.ok_or_else(|| refused(format!("{} {DAMAGED}", self.folder.url_of(&manifest_name(number))), OTHERS))
    }

    pub(super) fn damaged(&self, manifest: &Manifest, pack: &Pack) -> OperationError {
        refused(
            format!(
                "the pack {} of backup {} is missing or damaged",
                self.folder.url_of(&pack.name.path()),
                manifest.number
            ),
            "choose another --backup; once the pack is deleted, a later backup copies its records again",
        )
    }

    /// Fails unless a listing has every pack with its size.
    pub(super) async fn check_sizes(&mut self, manifest: &Manifest) -> Result {
        let sizes = match self.sizes.take() {
            Some(sizes) => sizes,
            None => self.folder.pack_sizes().await?,
        };
        let wrong = manifest.catalog.all_packs().find(|pack| sizes.get(&pack.name) != Some(&pack.bytes));
        self.sizes = Some(sizes);
        wrong.map_or(Ok(()), |pack| Err(self.damaged(manifest, pack)))
    }

    /// Downloads, decrypts and checks packs of batches. A damaged one gives `None`.
    pub(super) async fn read(&self, manifest: &Manifest, packs: &[Pack]) -> Result<Vec<Option<Content>>> {
        let open = |(section, stored)| Some((section, self.open_section(manifest, &section, stored)?));
        let open_all = |content: Option<Content>| content?.into_iter().map(open).collect();
        Ok(self.download(packs).await?.into_iter().map(open_all).collect())
    }

    /// Decrypts and checks one section of batches.
    pub(super) fn open_section(&self, manifest: &Manifest, section: &Section, stored: Bytes) -> Option<Bytes> {
        let bytes = if manifest.catalog.encrypted.is_some() { self.identities.decrypt(&stored)? } else { stored };
        (bytes.len() == section.bytes as usize && checked_end(&bytes)? == section.end).then_some(bytes)
    }

    async fn download(&self, packs: &[Pack]) -> Result<Vec<Option<Content>>> {
        let jobs = Vec::from_iter(packs.iter().map(|pack| pack.download(&self.folder)));
        Ok(stream::iter(jobs).buffered(AT_ONCE).try_collect().await?)
    }

    /// Returns the slices of a recovery point by their series, and counts their sections as found.
    pub(super) async fn slices(
        &mut self,
        manifest: &Manifest,
        series: &mut Series,
    ) -> Result<BTreeMap<u64, Vec<Slice>>> {
        let (packs, mut rows) = (&manifest.catalog.row_packs, BTreeMap::<u64, Vec<u8>>::new());
        let unread = Vec::from_iter(packs.iter().filter(|pack| !self.verified.rows.contains_key(&pack.name)).cloned());
        for (pack, content) in unread.iter().zip(self.download(&unread).await?) {
            self.verified.rows.insert(pack.name, content);
        }
        for pack in packs {
            let content = self
                .verified
                .rows
                .get(&pack.name)
                .and_then(Option::as_ref)
                .ok_or_else(|| self.damaged(manifest, pack))?;
            for (section, bytes) in content.iter().filter(|(section, _)| series.count(section)) {
                rows.entry(section.series).or_default().extend_from_slice(bytes);
            }
        }
        let mut all = BTreeMap::new();
        for (topic, index, partition) in manifest.partitions() {
            let Some(own) = &partition.slices else { continue };
            let mut slices = Slice::decode_all(&[rows.remove(&own.series).unwrap_or_default(), own.recent()].concat())
                .unwrap_or_default();
            slices.retain(|slice| slice.end > partition.start);
            if slices.last().map(|last| last.end) != Some(own.end) {
                return Err(incomplete(manifest, &topic.name, index));
            }
            all.insert(own.series, slices);
        }
        Ok(all)
    }
}

/// Checks batches against their checksums, and returns the header of the last. The checksums do not cover the offsets, which
/// must ascend.
pub(super) fn checked_last(mut batches: &[u8]) -> Option<BatchHeader> {
    let mut last = None::<BatchHeader>;
    while !batches.is_empty() {
        let (first, rest) = batches.split_at_checked(BatchHeader::parse(batches).ok()?.size_in_bytes())?;
        let end = last.map_or(0, |last| last.next_offset());
        last = Some(batch::verify(first).ok().filter(|header| header.base_offset >= end)?);
        batches = rest;
    }
    last
}

/// Checks batches against their checksums, and returns the offset after them.
pub(super) fn checked_end(batches: &[u8]) -> Option<i64> {
    checked_last(batches).map(|last| last.next_offset())
}

/// Takes the first packs that fit into memory together.
pub(super) fn next_group<'a>(packs: &mut &'a [Pack]) -> &'a [Pack] {
    let mut bytes = 0;
    let fitting = packs.iter().take_while(|pack| {
        bytes += pack.bytes;
        bytes <= GROUP_BYTES
    });
    packs.split_off(..fitting.count().max(1)).unwrap_or_default()
}

fn incomplete(manifest: &Manifest, topic: &str, index: i32) -> OperationError {
    refused(format!("the packs of backup {} lack a part of partition {topic}-{index}", manifest.number), OTHERS)
}

/// Fails unless every section of a backup has been found.
pub(super) fn check_complete(manifest: &Manifest, series: &Series) -> Result {
    let lacking = manifest.partitions().find(|(.., partition)| !series.has_all(partition));
    lacking.map_or(Ok(()), |(topic, index, _)| Err(incomplete(manifest, &topic.name, index)))
}

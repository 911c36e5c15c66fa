//! Checks a backup. Backups share most of their packs and slices, and each of these is looked at once.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use tidemark_client::wire::slice::{Slice, partition_folder};
use tidemark_store::{Object, Store};
use uuid::Uuid;

use super::{
    Backups,
    backups::{check_complete, next_group},
    pack::{Content, PackName, Section},
    series::Series,
};
use crate::{
    backup::{Manifest, Progress, manifest::uuid, retry::run_all},
    error::{Result, refused},
};

/// At most this many missing slices of a partition are named, and the others are counted.
const NAMED_MAX: usize = 10;

/// What has been read so far. A damaged pack has `None`.
#[derive(Default)]
pub(super) struct Verified {
    pub rows: BTreeMap<PackName, Option<Content>>,
    packs: BTreeMap<PackName, Option<Vec<Section>>>,
    slices: BTreeMap<u64, Listed>,
}

/// What listings have shown about the slices of one series.
#[derive(Default)]
struct Listed {
    /// The slices that begin at these offsets have been looked for.
    starts: Range<i64>,
    missing: BTreeSet<i64>,
}

impl Listed {
    async fn extend(
        &mut self,
        store: &dyn Store,
        (id, index): (Uuid, i32),
        slices: &[Slice],
        progress: Progress<'_>,
    ) -> Result {
        let mut new = BTreeMap::<u64, Vec<&Slice>>::new();
        for slice in slices.iter().filter(|slice| !self.starts.contains(&slice.start)) {
            new.entry(slice.generation).or_default().push(slice);
        }
        for (generation, slices) in new {
            let objects = store.list(&partition_folder(generation, id, index)).await?.objects;
            self.missing.extend(slices.iter().filter(|slice| !is_listed(&objects, slice)).map(|slice| slice.start));
            progress("finding slices", slices.iter().map(|slice| slice.object_bytes()).sum());
        }
        self.starts = slices.first().zip(slices.last()).map_or(0..0, |(first, last)| first.start..last.end);
        Ok(())
    }
}

fn is_listed(objects: &[Object], slice: &Slice) -> bool {
    let name = slice.file_name();
    objects
        .binary_search_by(|object| object.name.cmp(&name))
        .is_ok_and(|place| objects[place].bytes == slice.object_bytes())
}

impl Backups {
    /// Reads every byte of a backup. The slices of a recovery point are only compared with listings.
    ///
    /// # Errors
    /// A request fails, no key fits, or an object is missing or damaged.
    pub async fn verify(&mut self, manifest: &Manifest, progress: Progress<'_>) -> Result {
        self.identities.decrypt_manifest(manifest)?;
        self.check_sizes(manifest).await?;
        let (packs, mut series) = (&manifest.catalog.packs, Series::of(manifest));
        let unread = Vec::from_iter(packs.iter().filter(|pack| !self.verified.packs.contains_key(&pack.name)).cloned());
        let mut unread = &unread[..];
        while let group @ [_, ..] = next_group(&mut unread) {
            for (pack, content) in group.iter().zip(self.read(manifest, group).await?) {
                self.verified
                    .packs
                    .insert(pack.name, content.map(|all| all.iter().map(|(section, _)| *section).collect()));
                progress("verifying", pack.bytes);
            }
        }
        for pack in packs {
            let sections = self.verified.packs.get(&pack.name).and_then(Option::as_ref);
            for section in sections.ok_or_else(|| self.damaged(manifest, pack))? {
                series.count(section);
            }
        }
        let slices = self.slices(manifest, &mut series).await?;
        check_complete(manifest, &series)?;
        match &self.missing_slices(manifest, &slices, progress).await?[..] {
            [] => Ok(()),
            missing => Err(refused(
                format!("backup {} is incomplete:\n  {}", manifest.number, missing.join("\n  ")),
                "put these objects back, or restore without their records",
            )),
        }
    }

    /// Returns sentences about the slices that the store lacks.
    pub(super) async fn missing_slices(
        &mut self,
        manifest: &Manifest,
        slices: &BTreeMap<u64, Vec<Slice>>,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        let (mut all, mut sentences) = (Vec::new(), Vec::new());
        for (topic, index, partition) in manifest.partitions() {
            if let Some((series, slices)) = partition.slices.as_ref().and_then(|own| slices.get_key_value(&own.series))
            {
                all.push((*series, topic, index, slices, self.verified.slices.remove(series).unwrap_or_default()));
            }
        }
        let jobs = all
            .iter_mut()
            .map(|(_, topic, index, slices, listed)| {
                listed.extend(&*self.cluster, (uuid(&topic.id), *index), slices, progress)
            })
            .collect();
        run_all(jobs).await?;
        for (series, topic, index, slices, listed) in all {
            let (name, mut missing) =
                (&topic.name, slices.iter().filter(|slice| listed.missing.contains(&slice.start)));
            for slice in missing.by_ref().take(NAMED_MAX) {
                let (url, first, last) = (
                    format!("{}/{}", self.cluster.url(), slice.name(uuid(&topic.id), index)),
                    slice.start,
                    slice.end - 1,
                );
                sentences.push(format!("offsets {first} to {last} of partition {name}-{index} cannot be read, because the slice {url} is missing or has the wrong size"));
            }
            if let more @ 1.. = missing.count() {
                sentences.push(format!("partition {name}-{index} lacks {more} more of its slices"));
            }
            self.verified.slices.insert(series, listed);
        }
        Ok(sentences)
    }
}

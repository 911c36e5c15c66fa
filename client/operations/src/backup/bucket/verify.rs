//! Checks a backup. Backups share most of their packs and slices, and each of these is looked at once.

use std::{collections::BTreeMap, ops::Range};

use futures_util::{StreamExt, TryStreamExt, stream};
use tidemark_client::wire::slice::{Slice, partition_folder};
use tidemark_store::{Object, Store};
use uuid::Uuid;

use super::{
    Backups,
    backups::{check_complete, next_group},
    pack::{Content, PackName, Section},
    series::Series,
    slice_check::{MISSING, find_fault},
};
use crate::{
    backup::{Manifest, Progress, manifest::uuid, retry::run_all},
    error::{Result, refused},
};

/// At most this many missing slices of a partition are named, and the others are counted.
const NAMED_MAX: usize = 10;

/// The number of a partition's slices that are read at once, each in chunks of about 4 MiB.
const READS_AT_ONCE: usize = 4;

/// How slices are checked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Depth {
    Sizes,
    Content,
}

/// What has been read so far. A damaged pack has `None`.
#[derive(Default)]
pub(super) struct Verified {
    pub rows: BTreeMap<PackName, Option<Content>>,
    packs: BTreeMap<PackName, Option<Vec<Section>>>,
    slices: BTreeMap<(u64, Depth), Listed>,
}

/// What is known about the slices of one series.
#[derive(Default)]
struct Listed {
    /// The slices that begin at these offsets have been looked for.
    starts: Range<i64>,
    /// What is wrong with those that cannot be read, by their starts.
    faults: BTreeMap<i64, String>,
}

impl Listed {
    async fn extend(
        &mut self,
        store: &dyn Store,
        (id, index): (Uuid, i32),
        slices: &[Slice],
        depth: Depth,
        progress: Progress<'_>,
    ) -> Result {
        let mut new = BTreeMap::<u64, Vec<&Slice>>::new();
        for slice in slices.iter().filter(|slice| !self.starts.contains(&slice.start)) {
            new.entry(slice.generation).or_default().push(slice);
        }
        for (generation, slices) in new {
            let objects = store.list(&partition_folder(generation, id, index)).await?.objects;
            let (found, missing): (Vec<&Slice>, Vec<_>) =
                slices.into_iter().partition(|slice| is_listed(&objects, slice));
            self.faults.extend(missing.iter().map(|slice| (slice.start, MISSING.to_owned())));
            if depth == Depth::Sizes {
                progress("finding slices", found.iter().map(|slice| slice.object_bytes()).sum());
                continue;
            }
            let reads = Vec::from_iter(found.iter().map(|slice| find_fault(store, (id, index), slice, progress)));
            let faults: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
            self.faults.extend(found.iter().zip(faults).filter_map(|(slice, fault)| Some((slice.start, fault?))));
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
    /// Reads every byte of a backup, including the slices of a recovery point.
    ///
    /// # Errors
    /// A request fails, no key fits, or an object is missing, damaged or archived.
    pub async fn verify(&mut self, manifest: &Manifest, progress: Progress<'_>) -> Result {
        self.verify_to(Depth::Content, manifest, progress).await
    }

    /// Verifies a backup, but only compares its slices with listings.
    #[doc(hidden)]
    pub async fn verify_quickly(&mut self, manifest: &Manifest, progress: Progress<'_>) -> Result {
        self.verify_to(Depth::Sizes, manifest, progress).await
    }

    async fn verify_to(&mut self, depth: Depth, manifest: &Manifest, progress: Progress<'_>) -> Result {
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
        match &self.faulty_slices(depth, manifest, &slices, progress).await?[..] {
            [] => Ok(()),
            missing => Err(refused(
                format!("backup {} is incomplete:\n  {}", manifest.number, missing.join("\n  ")),
                "if the cluster runs, `tidemark store repair` uploads again what its disks have; otherwise put these objects back, take them out of the archive, or restore without their records",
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
        self.faulty_slices(Depth::Sizes, manifest, slices, progress).await
    }

    async fn faulty_slices(
        &mut self,
        depth: Depth,
        manifest: &Manifest,
        slices: &BTreeMap<u64, Vec<Slice>>,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        let mut all = Vec::new();
        let mut sentences = Vec::new();
        for (topic, index, partition) in manifest.partitions() {
            if let Some((series, slices)) = partition.slices.as_ref().and_then(|own| slices.get_key_value(&own.series))
            {
                all.push((
                    *series,
                    topic,
                    index,
                    slices,
                    self.verified.slices.remove(&(*series, depth)).unwrap_or_default(),
                ));
            }
        }
        let jobs = all
            .iter_mut()
            .map(|(_, topic, index, slices, listed)| {
                listed.extend(&*self.cluster, (uuid(&topic.id), *index), slices, depth, progress)
            })
            .collect();
        run_all(jobs).await?;
        for (series, topic, index, slices, listed) in all {
            let name = &topic.name;
            let mut missing = slices.iter().filter_map(|slice| Some((slice, listed.faults.get(&slice.start)?)));
            for (slice, fault) in missing.by_ref().take(NAMED_MAX) {
                let url = format!("{}/{}", self.cluster.url(), slice.name(uuid(&topic.id), index));
                let first = slice.start;
                let last = slice.end - 1;
                sentences.push(format!("offsets {first} to {last} of partition {name}-{index} cannot be read, because the slice {url} {fault}"));
            }
            if let more @ 1.. = missing.count() {
                sentences.push(format!("partition {name}-{index} lacks {more} more of its slices"));
            }
            self.verified.slices.insert((series, depth), listed);
        }
        Ok(sentences)
    }
}

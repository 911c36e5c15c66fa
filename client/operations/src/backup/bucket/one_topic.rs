//! Reads one topic of a backup. The slices of a recovery point are copied, because the restored topic has another id.

use bytes::Bytes;
use tidemark_client::wire::slice::Slice;
use tidemark_record::BatchHeader;
use tidemark_store::ErrorKind;
use uuid::Uuid;

use super::{
    Backups,
    backups::{check_complete, checked_end, next_group},
    pack::{Pack, Section},
    salvage::{intact_batches, skips_offsets},
    series::Series,
};
use crate::{
    backup::{
        Manifest, Progress,
        manifest::{Partition, uuid},
        one_topic::Gaps,
        retry::run_all,
        target::Target,
    },
    error::Result,
};

/// The sections of a pack with their batches. A damaged one comes in parts, with `None` in place of what is lost.
type Sections = Vec<(Section, Option<Bytes>)>;

impl Backups {
    pub(in crate::backup) fn decrypt(&self, manifest: &Manifest) -> Result<Manifest> {
        self.identities.decrypt_manifest(manifest)
    }

    /// Reports the objects of a manifest with one topic that a listing lacks.
    pub(in crate::backup) async fn check_presence(&mut self, manifest: &Manifest, gaps: &Gaps) -> Result {
        let mut series = Series::of(manifest);
        let slices = self.slices(manifest, &mut series).await?;
        let missing = self.missing_slices(manifest, &slices, &|_, _| ()).await?;
        missing.into_iter().try_for_each(|sentence| gaps.add_doubt(sentence))?;
        let sizes = self.folder.pack_sizes().await?;
        for (pack, _) in self.needed_packs(manifest, &mut series, &|_, _| ()).await? {
            if sizes.get(&pack.name) != Some(&pack.bytes) {
                gaps.add_doubt(format!("records cannot be restored, because {}", self.damage_of(&pack)))?;
            }
        }
        Ok(())
    }

    fn damage_of(&self, pack: &Pack) -> String {
        format!("the pack {} is missing or damaged", self.folder.url_of(&pack.name.path()))
    }

    /// Returns the packs that are worth their download, each with its directory unless that is damaged.
    async fn needed_packs(
        &self,
        manifest: &Manifest,
        series: &mut Series,
        progress: Progress<'_>,
    ) -> Result<Vec<(Pack, Option<Vec<Section>>)>> {
        let mut needed = Vec::new();
        for pack in &manifest.catalog.packs {
            let sections = pack.sections(&self.folder).await?;
            if sections.as_ref().is_none_or(|all| all.iter().filter(|section| series.count(section)).count() > 0) {
                needed.push((pack.clone(), sections));
            }
            progress("finding records", 0);
        }
        match check_complete(manifest, series) {
            Ok(()) => needed.retain(|(_, sections)| sections.is_some()),
            Err(error) if needed.iter().all(|(_, sections)| sections.is_some()) => return Err(error),
            Err(_) => {}
        }
        Ok(needed)
    }

    /// Fills the targets from a manifest that has only their topic.
    pub(in crate::backup) async fn fill(
        &mut self,
        manifest: &Manifest,
        targets: &mut [Target<'_>],
        gaps: &Gaps,
        progress: Progress<'_>,
    ) -> Result {
        let former_id = manifest.topics.first().map_or(Uuid::nil(), |topic| uuid(&topic.id));
        let mut series = Series::of(manifest);
        let slices = self.slices(manifest, &mut series).await?;
        for target in &mut *targets {
            let own =
                target.partition.slices.as_ref().and_then(|own| slices.get(&own.series)).map_or(&[][..], Vec::as_slice);
            for slice in &own[own.partition_point(|slice| slice.end <= target.end)..] {
                let name = slice.name(former_id, target.index);
                match self.read_slice(&name, slice).await? {
                    Some(batches) => target.add_batches(batches, progress).await?,
                    None => gaps.add_unreadable(
                        target.index,
                        slice.start..slice.end,
                        &format!("{}/{name} is missing, damaged or archived", self.cluster.url()),
                    )?,
                }
            }
        }
        let (packs, directories): (Vec<_>, Vec<_>) =
            self.needed_packs(manifest, &mut series, progress).await?.into_iter().unzip();
        let mut directories = directories.into_iter();
        let mut packs = &packs[..];
        while let group @ [_, ..] = next_group(&mut packs) {
            let contents = self.read(manifest, group).await?;
            for ((pack, content), directory) in group.iter().zip(contents).zip(&mut directories) {
                // Encryption confirms each section by itself.
                let is_confirmed = content.is_some() || manifest.catalog.encrypted.is_some();
                let sections = match (content, directory) {
                    (Some(content), _) => content.into_iter().map(|(section, bytes)| (section, Some(bytes))).collect(),
                    (None, Some(directory)) => self.salvage(manifest, pack, directory).await?,
                    (None, None) => {
                        let lacking = targets.iter().filter(|target| !series.has_all(target.partition));
                        lacking.for_each(|target| gaps.begin_damage(target.index, self.damage_of(pack)));
                        continue;
                    }
                };
                let cause = self.damage_of(pack);
                for target in targets.iter().filter(|_| !is_confirmed) {
                    if share_of(target.partition, &sections, &series).flatten().any(|run| skips_offsets(run)) {
                        gaps.add_doubt(format!(
                            "compacted records of partition {} may be at wrong offsets, because {cause}",
                            target.index
                        ))?;
                    }
                }
                let jobs = targets.iter_mut().map(|target| add(target, &sections, &series, (gaps, &cause), progress));
                run_all(jobs.collect()).await?;
            }
        }
        Ok(())
    }

    /// Returns the batches of a damaged pack whose checksums hold. An encrypted section is intact or lost as a whole.
    async fn salvage(&self, manifest: &Manifest, pack: &Pack, directory: Vec<Section>) -> Result<Sections> {
        let mut body = self.folder.get(&pack.name.path(), None).await?.unwrap_or_default();
        let open = |section: Section| {
            let stored = body.split_to(body.len().min(section.stored_bytes as usize));
            let parts = match manifest.catalog.encrypted {
                Some(_) => vec![self.open_section(manifest, &section, stored)],
                None => intact_batches(&stored, &section),
            };
            parts.into_iter().map(move |part| (section, part))
        };
        Ok(directory.into_iter().flat_map(open).collect())
    }

    async fn read_slice(&self, name: &str, slice: &Slice) -> Result<Option<Bytes>> {
        match self.cluster.get(name, Some(0..slice.bytes.into())).await {
            Err(error) if error.kind == ErrorKind::Missing || error.is_archived() => Ok(None),
            batches => Ok(Some(batches?).filter(|batches| checked_end(batches) == Some(slice.end))),
        }
    }
}

/// Returns the parts of one pack that a partition needs.
fn share_of<'a>(
    partition: &Partition,
    sections: &'a Sections,
    series: &'a Series,
) -> impl Iterator<Item = &'a Option<Bytes>> + use<'a> {
    let number = partition.files.first().map(|file| file.number);
    let own = sections.iter().filter(move |(section, _)| Some(section.series) == number && series.needs(section));
    own.map(|(_, batches)| batches)
}

/// Appends a target's share of one pack.
async fn add(
    target: &mut Target<'_>,
    sections: &Sections,
    series: &Series,
    (gaps, cause): (&Gaps, &str),
    progress: Progress<'_>,
) -> Result {
    for batches in share_of(target.partition, sections, series) {
        let Some(batches) = batches else {
            gaps.begin_damage(target.index, cause.to_owned());
            continue;
        };
        gaps.end_damage(target, BatchHeader::parse(batches).map_or(0, |first| first.base_offset))?;
        target.add_batches(batches.clone(), progress).await?;
    }
    Ok(())
}

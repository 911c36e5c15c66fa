//! Reads one topic of a backup. The slices of a recovery point are copied, because the restored topic has another id.

use bytes::Bytes;
use tidemark_client::wire::slice::Slice;
use tidemark_store::ErrorKind;
use uuid::Uuid;

use super::{
    Backups,
    backups::{check_complete, checked_end, next_group},
    restore::append,
    series::Series,
};
use crate::{
    backup::{Manifest, Progress, one_topic::Gaps, target::Target},
    error::Result,
};

impl Backups {
    pub(in crate::backup) fn decrypt(&self, manifest: &Manifest) -> Result<Manifest> {
        self.identities.decrypt_manifest(manifest)
    }

    /// Fills the targets from a manifest that has only their topic, whose id was `former_id`.
    pub(in crate::backup) async fn fill(
        &mut self,
        manifest: &Manifest,
        former_id: Uuid,
        targets: &mut [Target<'_>],
        gaps: &Gaps,
        progress: Progress<'_>,
    ) -> Result {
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
        // A pack's directory tells whether it is worth its download.
        let mut needed = Vec::new();
        for pack in &manifest.catalog.packs {
            if pack
                .sections(&self.folder)
                .await?
                .unwrap_or_default()
                .iter()
                .filter(|section| series.count(section))
                .count()
                > 0
            {
                needed.push(pack.clone());
            }
            progress("finding records", 0);
        }
        check_complete(manifest, &series)?;
        let mut packs = &needed[..];
        while let group @ [_, ..] = next_group(&mut packs) {
            append(targets, self.batches(manifest, group, &mut Series::of(manifest)).await?, progress).await?;
        }
        Ok(())
    }

    async fn read_slice(&self, name: &str, slice: &Slice) -> Result<Option<Bytes>> {
        match self.cluster.get(name, Some(0..slice.bytes.into())).await {
            Err(error) if error.kind == ErrorKind::Missing || error.is_archived() => Ok(None),
            batches => Ok(Some(batches?).filter(|batches| checked_end(batches) == Some(slice.end))),
        }
    }
}

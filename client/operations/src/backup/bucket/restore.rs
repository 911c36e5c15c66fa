//! Restores pack by pack, so that each is downloaded once however many partitions it has.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::try_join;
use tidemark_client::Admin;

use super::{
    Backups,
    backups::{check_complete, next_group},
    pack::Pack,
    series::Series,
};
use crate::{
    OperationError,
    backup::{Manifest, Progress, restore::Restore, retry::run_all, target::Target},
    error::{Result, refused},
};

/// The sections of some packs by their series.
type Batches = BTreeMap<u64, Vec<Bytes>>;

impl Backups {
    /// Restores a backup like [`crate::backup::restore`]. It checks the sizes of all packs first, but the content of each only
    /// when its turn comes. The result also warns of the slices that a recovery point lacks.
    ///
    /// # Errors
    /// A request fails, no key fits, or a pack is missing or damaged. Clients cannot use a cluster that is partly restored.
    pub async fn restore(
        &mut self,
        admin: &Admin,
        manifest: &Manifest,
        replication_factor: i16,
        progress: Progress<'_>,
    ) -> Result<Vec<String>> {
        let manifest = &self.identities.decrypt_manifest(manifest)?;
        self.check_sizes(manifest).await?;
        let (mut series, mut packs) = (Series::of(manifest), &manifest.catalog.packs[..]);
        let slices = self.slices(manifest, &mut series).await?;
        let missing = self.missing_slices(manifest, &slices, progress).await?;
        let mut batches = self.batches(manifest, next_group(&mut packs), &mut series).await?;
        let mut restore = Restore::begin(admin, manifest, replication_factor).await?;
        let mut jobs = Vec::new();
        for target in &mut restore.targets {
            if let Some(slices) = target.partition.slices.as_ref().and_then(|own| slices.get(&own.series)) {
                jobs.push(target.add_slices(slices));
            }
        }
        run_all(jobs).await?;
        while !batches.is_empty() || !packs.is_empty() {
            let group = next_group(&mut packs);
            let reading = async { self.batches(manifest, group, &mut series).await.map_err(after_beginning) };
            (batches, ()) = try_join(reading, append(&mut restore.targets, batches, progress)).await?;
        }
        check_complete(manifest, &series).map_err(after_beginning)?;
        let notes = restore.finish().await?;
        Ok(missing.iter().map(|sentence| format!("warning: {sentence}")).chain(notes).collect())
    }

    async fn batches(&self, manifest: &Manifest, packs: &[Pack], series: &mut Series) -> Result<Batches> {
        let mut batches = Batches::new();
        for (pack, content) in packs.iter().zip(self.read(manifest, packs).await?) {
            for (section, bytes) in content.ok_or_else(|| self.damaged(manifest, pack))? {
                if series.count(&section) {
                    batches.entry(section.series).or_default().push(bytes);
                }
            }
        }
        Ok(batches)
    }
}

async fn append(targets: &mut [Target<'_>], mut batches: Batches, progress: Progress<'_>) -> Result {
    let mut jobs = Vec::new();
    for target in targets {
        if let Some(sections) = target.partition.files.first().and_then(|file| batches.remove(&file.number)) {
            jobs.push(async move {
                let joined = if let [only] = &sections[..] { only.clone() } else { sections.concat().into() };
                target.add_batches(joined, progress).await
            });
        }
    }
    run_all(jobs).await
}

fn after_beginning(error: OperationError) -> OperationError {
    const NEXT: &str = "the restore is incomplete: run it again once the object can be read, or empty the data directories and choose another --backup";
    match error {
        OperationError::Refused { cause, .. } => refused(cause, NEXT),
        other => other,
    }
}

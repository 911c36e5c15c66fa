//! Replaces packs that are small or mostly unused. Only neighbours are joined, so every partition keeps its order.

use std::{ops::Range, sync::Arc};

use tidemark_client::Client;

use super::{
    Packer,
    folder::unless_archived,
    pack::{PACK_BYTES, Pack},
    series::Series,
    writer::{Draft, Writer},
};
use crate::{backup::CreateOptions, error::Result};

const SMALL_BYTES: u64 = PACK_BYTES / 12;
/// Neighbours are replaced if there are this many, or if that frees half of their size and at least `FREED_BYTES_MIN`.
const JOINED_MIN: usize = 12;
const FREED_BYTES_MIN: u64 = 1 << 20;

/// Which packs may be replaced.
#[derive(Clone, Copy)]
pub(super) struct Repacking {
    /// A pack must have been written at least this many manifests ago.
    pub age_min: u32,
    /// The limit for the downloads.
    pub bytes_max: u64,
}

impl Writer {
    /// Returns the ranges of neighbours to replace, in ascending order.
    async fn plan(
        &self,
        packs: &[Pack],
        series: &Series,
        Repacking { age_min, mut bytes_max }: Repacking,
    ) -> Vec<Range<usize>> {
        let mut candidates = Vec::new();
        for (place, pack) in packs.iter().enumerate() {
            let needed: u64 =
                self.sections(pack).iter().filter(|one| series.needs(one)).map(|one| u64::from(one.stored_bytes)).sum();
            let is_old = self.next_number().saturating_sub(pack.name.0) >= age_min;
            if is_old && (pack.bytes < SMALL_BYTES || needed < pack.bytes / 2) {
                candidates.push((place, pack.bytes.saturating_sub(needed)));
            }
            tokio::task::yield_now().await;
        }
        let mut ranges = Vec::new();
        for neighbours in candidates.chunk_by(|one, next| one.0 + 1 == next.0) {
            let (mut range, mut bytes, mut freed) = (neighbours[0].0..neighbours[0].0, 0, 0);
            for (place, unused) in neighbours {
                if bytes + packs[*place].bytes > bytes_max {
                    break;
                }
                (range.end, bytes, freed) = (place + 1, bytes + packs[*place].bytes, freed + unused);
            }
            if range.len() >= JOINED_MIN || freed >= FREED_BYTES_MIN.max(bytes / 2) {
                bytes_max -= bytes;
                ranges.push(range);
            }
        }
        ranges
    }

    /// Replaces packs of a draft. What a damaged one has held is copied from the cluster again.
    pub async fn repack(
        &self,
        client: &Client,
        draft: &mut Draft,
        limits: Repacking,
        options: CreateOptions<'_>,
    ) -> Result {
        let (series, mut has_damage) = (Series::of(&draft.manifest), false);
        let (catalog, packer) = (&mut draft.manifest.catalog, Packer::new(self, client.environment().random()));
        for packs in [&mut catalog.row_packs, &mut catalog.packs] {
            for range in self.plan(packs, &series, limits).await.into_iter().rev() {
                for pack in &packs[range.clone()] {
                    let content = unless_archived(pack.download(&self.folder).await)?;
                    if content.is_none() {
                        has_damage = true;
                        self.stored.lock().insert(pack.name, Arc::default());
                    }
                    for (section, stored) in content.unwrap_or_default() {
                        if series.needs(&section) {
                            packer.add_section(section, &stored).await?;
                        }
                    }
                    (options.progress)("repacking", pack.bytes);
                }
                packs.splice(range, packer.finish().await?);
            }
        }
        if has_damage { self.copy(client, draft, options).await } else { Ok(()) }
    }
}

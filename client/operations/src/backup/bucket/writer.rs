//! Adds manifests to a folder, and remembers what is there, so that the next one needs no listing.
//!
//! Several writers may run at once. Each builds on the newest manifest that it knows, and fails unless it gets the next number.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
};

use tidemark_client::Client;
use tidemark_system::Mutex;

use super::{
    Packer, Recipients, SlicesByPartition,
    catalog::{Earlier, Unused},
    folder::{Committed, Folder, unless_archived},
    pack::{Pack, PackName, Section},
    resume::Receipts,
    series::Series,
    slices::export,
};
use crate::{
    backup::{
        CreateOptions, Manifest, Progress,
        copy::{Copier, Output},
        create::{copy_all, drop_surplus_files},
        manifest::DAMAGED,
        retry::run_all,
    },
    error::{Result, refused},
};

/// The packs that this process has uploaded, until a manifest mentions them or they are deleted.
pub(super) type OwnPacks = Arc<Mutex<BTreeSet<PackName>>>;

pub(super) struct Writer {
    pub folder: Folder,
    pub recipients: Recipients,
    /// The manifests that exist.
    pub numbers: BTreeSet<u32>,
    /// The newest of them that is intact.
    pub last: Option<Committed>,
    /// The packs that may exist. Those that the next manifest can use have their sections here, and the others have none.
    pub stored: Mutex<BTreeMap<PackName, Arc<[Section]>>>,
    pub own: OwnPacks,
    /// The writer of recovery points has none.
    pub receipts: Option<Receipts>,
    /// The backups below this number were due at the last pruning.
    pub due_below: u32,
}

/// A backup whose packs are uploaded, and whose manifest is not.
pub(super) struct Draft {
    pub manifest: Manifest,
    pub copied_bytes: u64,
    pub notes: Vec<String>,
}

impl Writer {
    pub async fn open(
        folder: Folder,
        numbers: BTreeSet<u32>,
        recipients: Recipients,
        progress: Progress<'_>,
    ) -> Result<Self> {
        if numbers.contains(&u32::MAX) {
            return Err(refused(format!("{} has no number left for a backup", folder.0.url()), "name a new directory"));
        }
        let (last, sizes) = (folder.newest(&numbers).await?, folder.pack_sizes().await?);
        last.iter().try_for_each(|last| recipients.check_same(&folder.0.url(), &last.manifest))?;
        let stored = Mutex::new(sizes.keys().map(|name| (*name, Arc::default())).collect());
        let writer =
            Self { folder, recipients, numbers, last, stored, own: OwnPacks::default(), receipts: None, due_below: 0 };
        if let Some(base) = writer.base() {
            let jobs = base
                .catalog
                .all_packs()
                .filter(|pack| sizes.get(&pack.name) == Some(&pack.bytes))
                .map(|pack| writer.load(pack, progress))
                .collect();
            run_all(jobs).await?;
        }
        Ok(writer)
    }

    pub async fn load(&self, pack: &Pack, progress: Progress<'_>) -> Result {
        let sections = unless_archived(pack.sections(&self.folder).await)?.unwrap_or_default();
        self.stored.lock().insert(pack.name, sections.into());
        progress("checking", pack.bytes);
        Ok(())
    }

    /// Lets the next backup replace the packs that have gone missing or changed their size.
    pub async fn forget_lost_packs(&self) -> Result {
        let Some(base) = self.base() else { return Ok(()) };
        let sizes = self.folder.pack_sizes().await?;
        let lost = base.catalog.all_packs().filter(|pack| sizes.get(&pack.name) != Some(&pack.bytes));
        self.stored.lock().extend(lost.map(|pack| (pack.name, Arc::default())));
        Ok(())
    }

    pub fn next_number(&self) -> u32 {
        self.numbers.last().map_or(1, |last| last.saturating_add(1))
    }

    /// Returns the newest manifest unless it is damaged. The packs of an older one may be deleted at any time.
    pub fn base(&self) -> Option<&Manifest> {
        self.last.as_ref().map(|last| &last.manifest).filter(|last| self.numbers.last() == Some(&last.number))
    }

    pub fn sections(&self, pack: &Pack) -> Arc<[Section]> {
        self.stored.lock().get(&pack.name).cloned().unwrap_or_default()
    }

    /// Counts the sections that a manifest needs, and takes the packs without any out of it.
    async fn count(&self, manifest: &mut Manifest) -> Series {
        let (mut series, mut needed) = (Series::of(manifest), BTreeSet::new());
        for pack in manifest.catalog.all_packs() {
            if self.sections(pack).iter().filter(|section| series.count(section)).count() > 0 {
                needed.insert(pack.name);
            }
            tokio::task::yield_now().await;
        }
        manifest.catalog.retain_packs(|pack| needed.contains(&pack.name));
        series
    }

    /// Returns a draft that equals the base.
    pub fn draft(&self) -> Draft {
        let damaged = self.numbers.last().filter(|_| self.base().is_none());
        let note = damaged
            .map(|number| format!("everything is copied again, because the manifest of backup {number} {DAMAGED}"));
        Draft { manifest: self.base().cloned().unwrap_or_default(), copied_bytes: 0, notes: Vec::from_iter(note) }
    }

    async fn drop_damaged_series(&self, Draft { manifest, notes, .. }: &mut Draft) {
        let (series, mut damaged) = (self.count(manifest).await, Vec::new());
        for topic in &mut manifest.topics {
            for (index, partition) in topic.partitions.iter_mut().enumerate().filter(|(_, one)| !series.has_all(one)) {
                (partition.files, partition.slices) = (Vec::new(), None);
                damaged.push(format!("{}-{index}", topic.name));
            }
        }
        if let (Some(first), count) = (damaged.first(), damaged.len()) {
            notes.push(format!("earlier backups have a missing or damaged pack, so {count} of the partitions, such as {first}, are copied again"));
        }
    }

    /// Brings a draft up to the present state of the cluster.
    pub async fn copy(&self, client: &Client, draft: &mut Draft, options: CreateOptions<'_>) -> Result {
        self.drop_damaged_series(draft).await;
        drop_surplus_files(client, &mut draft.manifest).await;
        let (packer, mut slices) = (Packer::new(self, client.environment().random()), SlicesByPartition::new());
        if draft.manifest.is_recovery_point() {
            slices = export(client, &draft.manifest, &packer).await?;
            draft.manifest.catalog.row_packs.extend(packer.finish().await?);
        }
        let (copier, mut catalog) =
            (Copier::new(client, Output::Packs(&packer), options), take(&mut draft.manifest.catalog));
        let copied = copy_all(&copier, take(&mut draft.manifest), &slices).await?;
        catalog.packs.extend(packer.finish().await?);
        draft.manifest = Manifest { number: self.next_number(), catalog, ..copied };
        draft.copied_bytes += copier.bytes.into_inner();
        let series = self.count(&mut draft.manifest).await;
        for partition in draft.manifest.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            partition.files.iter_mut().for_each(|file| file.bytes = series.found_bytes(file.number));
            partition.slices.iter_mut().for_each(|slices| slices.packed_bytes = series.found_bytes(slices.series));
        }
        Ok(())
    }

    /// Notes in a new manifest what the earlier ones need.
    pub fn add_history(&self, Manifest { number, time_ms, catalog, .. }: &mut Manifest) {
        let (stored, last) = (self.stored.lock(), self.last.as_ref().map(|last| &last.manifest));
        catalog.earlier = last.map(|last| last.catalog.earlier.clone()).unwrap_or_default();
        catalog.earlier.extend(last.map(|last| Earlier {
            number: last.number,
            time_ms: last.time_ms,
            retired_ms: None,
        }));
        // A manifest that has been read as damaged may be intact or get repaired, so it stays like any other.
        let damaged: BTreeSet<_> = self.numbers.range(last.map_or(0, |last| last.number + 1)..).copied().collect();
        catalog.earlier.extend(damaged.iter().map(|&number| Earlier { number, time_ms: *time_ms, retired_ms: None }));
        // A manifest or a pack that is absent before its time may still be on its way here.
        catalog.earlier.retain(|one| one.number >= self.due_below || self.numbers.contains(&one.number));
        let own: BTreeSet<_> = catalog.all_packs().map(|pack| pack.name).collect();
        let of_last = last.iter().flat_map(|last| last.catalog.all_packs()).map(|pack| pack.name);
        let of_damaged = stored.keys().copied().filter(|name| damaged.contains(&name.0));
        let dropped = of_last.chain(of_damaged).filter(|name| !own.contains(name));
        catalog.unused = last.map(|last| last.catalog.unused.clone()).unwrap_or_default();
        catalog.unused.extend(dropped.map(|name| Unused { name, since: *number, since_ms: *time_ms }));
        catalog.unused.retain(|one| one.since > self.due_below || stored.contains_key(&one.name));
        let mentioned: BTreeSet<_> = catalog.mentioned_packs().collect();
        let left =
            self.receipts.iter().flat_map(|receipts| &receipts.left_behind).filter(|name| !mentioned.contains(name));
        catalog.unused.extend(left.map(|&name| Unused { name, since: 0, since_ms: *time_ms }));
    }

    /// Completes a backup, or returns `false` if another writer has been faster. Only a success leaves this writer usable.
    pub async fn commit(&mut self, manifest: &mut Manifest) -> Result<bool> {
        self.recipients.encrypt_manifest(manifest)?;
        let Some(committed) = self.folder.commit(manifest.clone(), self.last.as_ref()).await? else { return Ok(false) };
        self.stored.lock().extend(manifest.catalog.unused.iter().map(|one| (one.name, Arc::default())));
        self.numbers.insert(manifest.number);
        self.last = Some(committed);
        Ok(true)
    }
}

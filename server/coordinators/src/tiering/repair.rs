//! Uploads missing or damaged slices again from the disk, and keeps the metadata's list of the others true.
//!
//! A slice that is whole on the disk returns under its own name, so the manifest and the recovery points stay valid and any
//! replica can upload it. Otherwise its last records become a *substitute*, which the metadata names.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::join_all;
use tidemark_messages::store_upkeep::{NoteDamageRequest, SurveyStoreResponse};
use tidemark_store::{ErrorKind, StoreError};
use tidemark_wire::slice::Slice;

use super::tiering::{Result, Tiering, TieringError};
use crate::{
    log::{Log, LogIdentity},
    metadata::DamagedSlice,
    partition::Partition,
    remote::{SLICE_BYTES, SliceRef},
};

/// The pause between two looks at a damaged slice doubles up to this many ticks, if a look needs only the footer.
const FOOTER_TICKS: u64 = 32;
/// The same limit for a look that downloads records.
const CHUNK_TICKS: u64 = 1024;
const SHOWN_MAX: usize = 20;

/// How much of a slice is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Depth {
    /// The footer, and any chunk that is under suspicion.
    Footer,
    Whole,
}

enum Outcome {
    Intact,
    Repaired,
    /// The slice lacks records of this replica, at least until the metadata names a substitute.
    Damaged,
}

fn reference(damaged: &DamagedSlice, slice: Slice) -> SliceRef {
    SliceRef::new(LogIdentity { topic_id: damaged.topic_id, partition: damaged.partition }, slice)
}

impl Tiering {
    /// Makes sure that the store has what this replica has of a slice. Returns false if it does not yet.
    pub(super) async fn secure(&self, partition: &Arc<Partition>, slice: Slice, depth: Depth) -> Result<bool> {
        Ok(matches!(self.examine(partition, slice, depth).await?, Outcome::Intact | Outcome::Repaired))
    }

    async fn examine(&self, partition: &Arc<Partition>, slice: Slice, depth: Depth) -> Result<Outcome> {
        let _turn = partition.repair_turn.lock().await;
        let (topic_id, index) = partition.key();
        let image = self.controller.image();
        let stored = image.topic_by_id(topic_id).and_then(|topic| topic.damaged_slices.of(index, &slice));
        let mut damaged =
            stored.cloned().unwrap_or(DamagedSlice { topic_id, partition: index, slice, ..Default::default() });
        let of = reference(&damaged, slice);
        let Some((position, error)) = self.find_damage(&of, stored.map(|stored| stored.position), depth).await? else {
            return self.end_damage(damaged).await.map(|()| Outcome::Intact);
        };
        // In a folder that is not mounted, intact objects look missing too.
        self.read_marker(self.confirm().await?.current).await?;
        if stored.is_none() {
            self.cache.note(&of, position, Some(&error));
        }
        damaged.position = position;
        damaged.cause = error.to_string();
        let start = partition.local_start_offset().max(slice.start);
        if let Some(substitute) = damaged.substitute.filter(|substitute| substitute.start <= start)
            && self.find_damage(&reference(&damaged, substitute), None, depth).await?.is_none()
        {
            return Ok(Outcome::Intact);
        }
        let uploaded = if start < slice.end { self.upload_again(partition, &damaged, start).await } else { Ok(None) };
        match uploaded {
            Ok(Some(same)) if same == slice => return self.end_damage(damaged).await.map(|()| Outcome::Repaired),
            Ok(Some(substitute)) => damaged.substitute = Some(substitute),
            Ok(None) | Err(_) => {}
        }
        self.report(damaged, false).await?;
        uploaded.map(|_| Outcome::Damaged)
    }

    /// A directory keeps no checksums of its own and costs no download, so it is always read in full.
    async fn find_damage(
        &self,
        of: &SliceRef,
        suspected: Option<u64>,
        depth: Depth,
    ) -> Result<Option<(u64, StoreError)>> {
        let positions = match suspected.or(self.cache.damaged_at(of)) {
            _ if depth == Depth::Whole || self.store.url().starts_with("file:") => 0..u64::MAX,
            Some(position) => position..position + 1,
            None => 0..0,
        };
        match self.cache.examine(of, positions).await {
            Err((_, error)) if error.kind != ErrorKind::Missing && !error.is_archived() => Err(error.into()),
            examined => Ok(examined.err()),
        }
    }

    /// Uploads the records of a slice from an offset on. Returns `None` if nothing could refer to that object.
    async fn upload_again(&self, partition: &Partition, damaged: &DamagedSlice, start: i64) -> Result<Option<Slice>> {
        let row = damaged.slice;
        let _memory = self.upload_memory.acquire_many(row.bytes.min(SLICE_BYTES)).await;
        let generations = self.confirm().await?;
        // With this as the present time, the footer gets the times that it had.
        let then_ms = if row.max_timestamp < 0 { row.retention_from_ms } else { row.stamped_ms };
        let build = |has_index| self.build_slice(partition, Slice { start, ..row }, (then_ms, has_index));
        let (mut slice, mut object) = build(self.may_index()).await?;
        if self.may_index() && slice.footer_bytes > row.footer_bytes && start == row.start {
            // The slice is from a lower level.
            drop(object);
            (slice, object) = build(false).await?;
        }
        if slice != row || !generations.owned().any(|owned| owned == row.generation) {
            slice = Slice { generation: generations.current, nonce: self.random.u64() as u32, ..slice };
            let record = DamagedSlice { substitute: Some(slice), ..damaged.clone() }
                .into_record(&self.controller.image(), false);
            if slice.end != row.end || record.is_none() {
                return Ok(None);
            }
        }
        self.upload_rate.pass(slice.bytes.into()).await;
        self.put_slice(partition, &slice, object).await?;
        tracing::warn!(
            partition = self.name_of(partition.key()),
            start,
            end = row.end,
            "the records of a damaged slice were uploaded again"
        );
        Ok(Some(slice))
    }

    async fn end_damage(&self, damaged: DamagedSlice) -> Result {
        self.cache.forget_damage(&reference(&damaged, damaged.slice));
        self.report(damaged, true).await
    }

    async fn report(&self, damaged: DamagedSlice, has_ended: bool) -> Result {
        let request = NoteDamageRequest { damage: damaged.encode().into(), has_ended };
        if damaged.into_record(&self.controller.image(), has_ended).is_some() {
            self.host()?.note_damage(request).await;
        }
        Ok(())
    }

    /// Handles SurveyStore for `tidemark store repair`.
    #[doc(hidden)]
    pub async fn repair_all(&self) -> Result<SurveyStoreResponse> {
        let mut counts = SurveyStoreResponse::default();
        for partition in self.partitions.tiered() {
            let local = |log: &Log| log.manifest().above(log.local_start_offset().max(log.log_start_offset())).to_vec();
            for slice in partition.replica().with_log(local)? {
                counts.checked += 1;
                match self.examine(&partition, slice, Depth::Whole).await? {
                    Outcome::Intact => {}
                    Outcome::Repaired => counts.repaired += 1,
                    Outcome::Damaged => counts.waiting += 1,
                }
            }
        }
        Ok(counts)
    }

    /// Secures the slices of the replicas whose logs a snapshot is about to replace.
    pub(super) async fn prepare_snapshots(&self) {
        let prepare = async |partition: Arc<Partition>| {
            let replica = partition.replica();
            while let Some(start) = replica.unchecked_start()
                && let Ok(Some(slice)) = replica.with_log(|log| log.manifest().above(start).first().copied())
                && let Ok(true) = self.secure(&partition, slice, Depth::Footer).await
            {
                replica.note_checked(slice.end);
            }
        };
        let waiting = self.partitions.tiered().into_iter().filter(|one| one.replica().unchecked_start().is_some());
        join_all(Vec::from_iter(waiting.map(prepare))).await;
    }

    /// Returns the damage that the metadata has or this broker has found, in the partitions here, by the object's name.
    fn known_damage(&self) -> BTreeMap<Arc<str>, (Arc<Partition>, DamagedSlice)> {
        let image = self.controller.image();
        let found = self.cache.damaged().into_iter().map(|(of, position, cause)| {
            let LogIdentity { topic_id, partition } = of.identity;
            DamagedSlice { topic_id, partition, slice: of.slice, position, cause, substitute: None }
        });
        let stored = image.topics().flat_map(|topic| topic.damaged_slices.all()).cloned();
        let local = found.chain(stored).filter_map(|damaged| {
            let partition = self.partitions.get(damaged.topic_id, damaged.partition)?;
            Some((reference(&damaged, damaged.slice).name, (partition, damaged)))
        });
        local.collect()
    }

    /// Looks at each damaged slice again and again, until it is intact or no longer needed.
    pub(super) async fn watch_damage(&self, ages: &mut BTreeMap<Arc<str>, u64>) -> Result {
        let mut result = Ok(());
        self.forget_settled_findings();
        let known = self.known_damage();
        ages.retain(|name, _| known.contains_key(name));
        for (name, (partition, damaged)) in known {
            let age = ages.entry(name).or_default();
            *age += 1;
            let is_cheap = damaged.position >= damaged.slice.bytes.into() && damaged.substitute.is_none();
            let is_due = age.is_power_of_two() || age.is_multiple_of(if is_cheap { FOOTER_TICKS } else { CHUNK_TICKS });
            if is_due {
                result = result.and(self.look_again(&partition, damaged).await);
            }
        }
        result
    }

    /// Makes room for further findings.
    fn forget_settled_findings(&self) {
        let image = self.controller.image();
        for (of, ..) in self.cache.damaged() {
            let LogIdentity { topic_id, partition } = of.identity;
            let is_stored = image
                .topic_by_id(topic_id)
                .is_some_and(|topic| topic.damaged_slices.of(partition, &of.slice).is_some());
            let is_served =
                self.partitions.get(topic_id, partition).is_some_and(|own| own.log_start_offset() < of.slice.end);
            if (is_stored || !is_served) && !image.undo().is_held(topic_id) {
                self.cache.forget_damage(&of);
            }
        }
    }

    async fn look_again(&self, partition: &Arc<Partition>, damaged: DamagedSlice) -> Result {
        let slice = damaged.slice;
        let state = |log: &Log| {
            (log.manifest().above(slice.start).first().copied(), log.manifest().end.max(log.log_start_offset()))
        };
        let (row, known_end) = partition.replica().with_log(state)?;
        let leads = partition.role().leads();
        match row.filter(|row| self.is_in_use(partition, row, &slice)) {
            Some(row) if leads || partition.local_start_offset() < row.end => {
                self.secure(partition, row, Depth::Footer).await.map(drop)
            }
            None if leads && known_end >= slice.end => self.end_damage(damaged).await,
            _ => Err(TieringError::Changing),
        }
    }

    /// Whether an object is that of a row of the manifest, or its substitute.
    pub(super) fn is_in_use(&self, partition: &Partition, row: &Slice, object: &Slice) -> bool {
        let (topic_id, index) = partition.key();
        let is_same = |slice: &Slice| slice.generation == object.generation && slice.file_name() == object.file_name();
        let substitute = || self.controller.image().topic_by_id(topic_id)?.damaged_slices.of(index, row)?.substitute;
        is_same(row) || substitute().as_ref().is_some_and(is_same)
    }

    /// Returns a sentence for each damaged slice whose records are still needed.
    pub(super) fn damage_problems(&self) -> Vec<String> {
        let sentences = self.known_damage().into_values().filter_map(|(partition, damaged)| {
            let slice = damaged.slice;
            let row = partition.replica().with_log(|log| log.manifest().above(slice.start).first().copied()).ok()??;
            let is_own = partition.role().leads() || self.cache.damaged_at(&reference(&damaged, slice)).is_some();
            let is_needed = slice.start.max(partition.log_start_offset()) < damaged.lost_end() && self.is_in_use(&partition, &row, &slice);
            let advice = match partition.local_start_offset() < damaged.lost_end() {
                true if !self.controller.image().stores_defaults() => "the disk keeps its records until they are uploaded again, which may need `tidemark cluster upgrade`",
                true => "the disk keeps its records until they are uploaded again",
                false => "put the object back, or move their readers past them",
            };
            let name = self.name_of(partition.key());
            (is_own && is_needed).then(|| format!("offsets {} to {} of {name} cannot be read from the store: {}; {advice}", slice.start, damaged.lost_end() - 1, damaged.cause))
        });
        sentences.take(SHOWN_MAX).collect()
    }
}

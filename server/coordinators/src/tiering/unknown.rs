//! Reports the objects with records that the cluster neither has nor has deleted. Only `tidemark store clean` removes them.

use std::sync::Arc;

use futures_util::future::try_join_all;
use tidemark_messages::store_upkeep::{PointDifference, SurveyStoreResponse, UnknownRecords};
use tidemark_wire::{
    amount::{Amount, rough_span},
    slice::{POINTS_FOLDER, generation_folder, partition_folder, points_folder},
};
use uuid::Uuid;

use super::{
    sweep::Found,
    tiering::{Result, Tiering, TieringError},
};
use crate::{
    metadata::{MetadataRecord, RemoteRecord},
    partition::Partition,
    raft::ReplicaKey,
};

const PARTITIONS_AT_ONCE: usize = 16;

impl Tiering {
    /// Handles SurveyStore.
    #[doc(hidden)]
    pub async fn survey(&self, deletes: bool) -> Result<SurveyStoreResponse> {
        let generations = Vec::from_iter(self.controller.image().remote().generations.all());
        if deletes {
            self.confirm_cleaning(&generations).await?;
        }
        let mut led = self.partitions.tiered();
        led.retain(|partition| partition.role().leads());
        let mut unknown = Vec::new();
        for some in led.chunks(PARTITIONS_AT_ONCE) {
            let surveys =
                Vec::from_iter(some.iter().map(|partition| self.survey_partition(partition, &generations, deletes)));
            unknown.extend(try_join_all(surveys).await?.concat());
        }
        let mut expired = Vec::new();
        if self.is_controller() {
            unknown.extend(self.survey_cluster(&generations, deletes).await?);
            for generation in self.controller.image().remote().generations.foreign() {
                expired.extend(self.compare_points(*generation, |one| one.expired).await?);
            }
        }
        Ok(SurveyStoreResponse { unknown, expired, ..Default::default() })
    }

    async fn confirm_cleaning(&self, generations: &[u64]) -> Result {
        let cause = match self.confirm_deletion().await {
            Ok(confirmed) if confirmed.owned().eq(generations.iter().copied()) => return Ok(()),
            Ok(_) => format!(
                "this cluster deletes nothing of its original until {} after `tidemark store adopt --yes`, so that the original can object",
                rough_span(self.delete_delay_ms())
            ),
            Err(TieringError::Changing) => {
                "the broker deletes nothing in its first 15 minutes with a folder of the store; try again later"
                    .to_owned()
            }
            Err(error) => return Err(error),
        };
        Err(TieringError::Other(cause))
    }

    async fn survey_partition(
        &self,
        partition: &Arc<Partition>,
        generations: &[u64],
        deletes: bool,
    ) -> Result<Vec<UnknownRecords>> {
        let epoch = partition.role().epoch();
        let found = self.list_slices(partition.key(), generations).await?;
        let found = self.sort_out(partition, epoch, found).await?.unknown;
        let unknown = self.describe_unknown(partition.key(), &found).await;
        if deletes {
            self.delete_found(partition.key(), &found).await?;
        }
        if deletes || unknown.is_empty() {
            self.remember_unknown(partition.key(), Vec::new());
        }
        Ok(unknown)
    }

    /// Looks at the folders of unknown topics, and at the recovery points of earlier generations.
    pub(super) async fn survey_cluster(&self, generations: &[u64], deletes: bool) -> Result<Vec<UnknownRecords>> {
        let mut unknown = Vec::new();
        for &generation in generations {
            let folder = generation_folder(generation);
            let names = self.store.list(&folder).await?.folders;
            if deletes {
                // This record changes nothing. A controller that has been replaced, and lacks the newest topics, cannot commit it.
                self.controller
                    .commit_planned(|_| vec![MetadataRecord::Remote(RemoteRecord::EmptiedTopic(Uuid::nil()))])
                    .await?;
            }
            let image = self.controller.image();
            let is_known =
                |id: &Uuid| image.topic_by_id(*id).is_some() || image.remote().deleted_topics.contains_key(id);
            for name in names {
                let found = match name.parse::<Uuid>() {
                    Ok(id) if !is_known(&id) => self.survey_topic(generation, id).await?,
                    _ if name == POINTS_FOLDER && generation != image.remote().generations.current => {
                        self.survey_points(generation).await?
                    }
                    _ => continue,
                };
                if deletes && !found.is_empty() {
                    self.delete_folder(format!("{folder}/{name}")).await?;
                }
                unknown.extend(found);
            }
        }
        if deletes || unknown.is_empty() {
            self.status.lock().unknown.clear();
        }
        Ok(unknown)
    }

    async fn survey_topic(&self, generation: u64, topic_id: Uuid) -> Result<Vec<UnknownRecords>> {
        let mut unknown = Vec::new();
        for name in self.store.list(&format!("{}/{topic_id}", generation_folder(generation))).await?.folders {
            let Ok(index) = name.parse() else { continue };
            let found = self.list_slices((topic_id, index), &[generation]).await?;
            unknown.extend(self.describe_unknown((topic_id, index), &found).await);
        }
        Ok(unknown)
    }

    pub(super) async fn survey_points(&self, generation: u64) -> Result<Vec<UnknownRecords>> {
        self.compare_points(generation, |one| one.lacking).await
    }

    async fn compare_points(
        &self,
        generation: u64,
        part: fn(&PointDifference) -> Amount,
    ) -> Result<Vec<UnknownRecords>> {
        let folder = format!("{}/{}", self.store.url(), points_folder(generation));
        let differences = self.host()?.records_only_in(generation).await.map_err(TieringError::Other)?;
        let records =
            |one: PointDifference| UnknownRecords { folder: folder.clone(), amount: part(&one), topic: one.topic };
        Ok(differences.into_iter().map(records).filter(|one| one.amount.records > 0).collect())
    }

    /// Sums up objects by their generation. The ages are those in the footers of the first and the last.
    pub(super) async fn describe_unknown(&self, key: ReplicaKey, found: &Found) -> Vec<UnknownRecords> {
        let (topic_id, index) = key;
        let topic = self
            .controller
            .image()
            .topic_by_id(topic_id)
            .map_or_else(|| topic_id.to_string(), |topic| topic.name.clone());
        let mut unknown = Vec::new();
        for objects in Vec::from_iter(found.chunk_by(|one, next| one.0.generation == next.0.generation)) {
            let mut amounts = Vec::new();
            let mut counted_end = 0;
            for (place, (slice, object)) in objects.iter().enumerate() {
                let is_outer = place == 0 || place + 1 == objects.len();
                let row = if is_outer { self.read_row(key, *slice, object.bytes).await.ok() } else { None };
                let newest_ms = row.map_or(0, |row| row.max_timestamp);
                amounts.push(Amount {
                    records: slice.end - slice.start.max(counted_end),
                    oldest_ms: newest_ms,
                    newest_ms,
                });
                counted_end = counted_end.max(slice.end);
            }
            let folder = format!("{}/{}", self.store.url(), partition_folder(objects[0].0.generation, topic_id, index));
            unknown.push(UnknownRecords { folder, topic: topic.clone(), amount: amounts.into_iter().sum() });
        }
        unknown
    }

    pub(super) fn remember_unknown(&self, key: ReplicaKey, unknown: Vec<UnknownRecords>) {
        if let Some(led) = self.led.lock().get_mut(&key) {
            led.unknown = unknown;
        }
    }

    /// Returns a sentence about what the last sweeps have found.
    pub(super) fn unknown_problem(&self) -> Option<String> {
        let of_cluster = self.status.lock().unknown.first().filter(|_| self.is_controller()).cloned();
        let example = of_cluster.or_else(|| self.led.lock().values().find_map(|led| led.unknown.first().cloned()))?;
        Some(format!(
            "the store has records that this cluster lacks, such as {}; `tidemark store clean` lists them, and says how to restore or delete them",
            example.describe(self.clock.wall_ms())
        ))
    }
}

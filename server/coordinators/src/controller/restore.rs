//! Takes the metadata of a backup into a new cluster. Topics keep their ids, because sessions, routes, claims and mirrors
//! refer to them. Their replicas are placed anew.

use std::sync::Arc;

use tidemark_wire::{
    backup::RestoredTopic,
    lifetime::Rule,
    own_topics::{InBackup, OwnTopic, is_backed_up},
    undo::RESTORED_EPOCH_MIN,
};
use uuid::Uuid;

use super::{
    Controller,
    ControllerError::{self, InvalidRequest, PolicyViolation},
    capacity::{check_partitions, check_replicas, of_groups},
    placement::Placer,
    topics::new_partition,
};
use crate::metadata::{
    FieldReader, FieldWriter, GROUP_VERSION, Image, MetadataRecord, RemoteRecord, Restore, SecurityRecord,
    TRANSACTION_VERSION, Topic, UndoRecord, check_topic_name,
};

/// The producers that the old cluster has admitted after the backup may still be running.
const SKIPPED_PRODUCER_IDS: i64 = 1 << 32;

/// When a restore applies a record of the backup.
#[derive(PartialEq, Eq)]
enum Moment {
    /// The record comes before those of the topics.
    Beginning,
    /// The record would hinder the restore, or act on incomplete topics.
    End,
    Never,
}

/// Decides about every kind of record. A new kind must get its own decision, so there is no wildcard.
#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn moment_of(record: &MetadataRecord) -> Moment {
    use MetadataRecord as Record;
    match record {
        Record::FeatureLevel { name, .. } if [GROUP_VERSION, TRANSACTION_VERSION].contains(&&**name) => {
            Moment::Beginning
        }
        Record::TopicConfig { .. }
        | Record::TopicMirror { .. }
        | Record::CopyBreaks { .. }
        | Record::CopyOffsets { .. }
        | Record::MirroredOffsets { .. }
        | Record::BrokerConfig { broker_id: -1, .. }
        | Record::OwnerConfig { .. }
        | Record::Loss(_)
        | Record::DamagedSlice(..)
        | Record::Security(SecurityRecord::LoginSecret(_)) => Moment::Beginning,
        Record::Security(
            SecurityRecord::CreateAcl(_) | SecurityRecord::DeleteAcl(_) | SecurityRecord::Credential { .. },
        )
        | Record::ClientQuota { .. }
        | Record::Route { .. }
        | Record::Table { .. }
        | Record::Tenant(_)
        | Record::Namespace { .. } => Moment::End,
        // The restore plans these anew.
        Record::CreateTopic { .. }
        | Record::CreatePartition { .. }
        | Record::ProducerIds { .. }
        | Record::RestoredEnds { .. }
        | Record::Remote(_)
        | Record::Defaults(_)
        | Record::Restore(_) => Moment::Never,
        // These describe the old cluster, its brokers and its log.
        Record::Cluster { .. }
        | Record::FeatureLevel { .. }
        | Record::RegisterBroker { .. }
        | Record::FenceBroker { .. }
        | Record::UnfenceBroker { .. }
        | Record::UnregisterBroker { .. }
        | Record::BrokerCapacity { .. }
        | Record::BrokerConfig { .. }
        | Record::PartitionState { .. }
        | Record::PartitionReplicas { .. }
        | Record::PartitionTarget { .. }
        | Record::FewerReplicas { .. }
        | Record::DeleteTopic { .. }
        | Record::Undo(_)
        | Record::Repair(_)
        | Record::Snapshot => Moment::Never,
    }
}

impl ControllerError {
    #[doc(hidden)]
    pub fn incomplete_restore() -> Self {
        PolicyViolation("A restore is incomplete. If it has stopped, run `tidemark backup restore` again.".into())
    }
}

/// The metadata in a backup.
#[derive(Debug)]
pub struct Backup {
    id: Uuid,
    pub(super) image: Image,
}

impl Backup {
    /// Returns the records of an image, each after its length.
    pub fn encode(image: &Image) -> Vec<u8> {
        let mut out = FieldWriter::default();
        image.to_records().iter().for_each(|record| out.blob(&record.encode()));
        out.finish()
    }

    /// Reads what [`Self::encode`] has returned.
    ///
    /// # Errors
    /// A record is malformed, or comes from a later release.
    pub fn decode(id: Uuid, bytes: &[u8]) -> Result<Self, ControllerError> {
        let (mut fields, mut image) = (FieldReader::new(bytes), Image::default());
        while !fields.is_empty() {
            let unreadable = |error| InvalidRequest(format!("This release cannot read the backup's metadata: {error}"));
            image.apply(&MetadataRecord::decode(fields.blob().unwrap_or_default()).map_err(unreadable)?);
        }
        Ok(Self { id, image })
    }

    /// Returns the deletions of the keys that a new core or edge has made for itself.
    fn make_room(&self, image: &Image) -> Result<Vec<MetadataRecord>, ControllerError> {
        let used = |what: &str| {
            PolicyViolation(format!(
                "A backup can be restored only into a new cluster, but {what}. Start brokers with empty data directories, and keep clients away."
            ))
        };
        // The backup's topics keep their ids, which no deleted topic may have.
        let again = image.undo().deleted.keys().filter(|id| self.image.topic_by_id(**id).is_some());
        let mut records = Vec::from_iter(again.map(|id| MetadataRecord::Undo(UndoRecord::Forget(*id))));
        for topic in image.topics().filter(|topic| is_backed_up(&topic.name)) {
            let is_of_link = OwnTopic::of(&topic.name).is_some_and(|own| own.backup == InBackup::ReplacesNew);
            match self.image.topic(&topic.name) {
                Some(own) if is_of_link && own.id != topic.id => {
                    records.push(MetadataRecord::DeleteTopic { topic_id: topic.id })
                }
                None if is_of_link => {
                    return Err(used(
                        "this one has an edge link, which the backup lacks; add --edge-listen or --join only after the restore",
                    ));
                }
                _ => return Err(used(&format!("this one has the topic {}", topic.name))),
            }
        }
        // A producer with the id of a restored one would have its first batches taken for repeats.
        if image.next_producer_id() > 0 || image.has_namespaces() {
            Err(used("this one has had producers or edges"))
        } else {
            Ok(records)
        }
    }

    /// Returns what differs in the restored cluster.
    fn notes(&self, image: &Image) -> Vec<String> {
        let replicas = |topic: &Topic| topic.partition(0).map(|first| first.wanted().len());
        let fewer = self
            .image
            .topics()
            .filter(|old| image.topic_by_id(old.id).is_some_and(|new| replicas(new) < replicas(old)))
            .count();
        let mut notes = Vec::from_iter(
            (fewer > 0).then(|| format!("the number of topics with fewer replicas than before is {fewer}")),
        );
        for broker in self.image.brokers() {
            let keys = self.image.broker_configs(broker.id).into_iter().flat_map(|own| own.keys());
            notes.extend(keys.filter(|key| Rule::find(key).is_none()).map(|key| {
                format!("the setting {key} is not restored, because it was made for broker {} alone", broker.id)
            }));
        }
        notes.extend(super::restored_defaults::notes(image, &self.image));
        notes
    }
}

/// Returns an epoch that the old cluster cannot have reached, so that readers and mirrors can tell its lost records from new
/// ones. It counts the seconds since 2026, so a second restore of the same backup gets a higher one too.
pub(super) fn epoch_above(old: &Topic, now_ms: i64) -> i32 {
    const YEAR_2026_S: i64 = 1_767_225_600;
    let known = old.partitions.iter().map(|info| info.leader_epoch).fold(old.restored_epoch, i32::max);
    (now_ms / 1000 - YEAR_2026_S).clamp(RESTORED_EPOCH_MIN.into(), 1 << 30).max(i64::from(known) + 100_000).min(3 << 29)
        as i32
}

impl Controller {
    /// Creates the topics with their settings, and closes them to clients. A `factor` of 0 keeps each topic's own.
    ///
    /// # Errors
    /// The cluster is not new or too small, or the change cannot be committed.
    pub async fn begin_restore(
        &self,
        backup: &Backup,
        topics: &[RestoredTopic],
        factor: i16,
        now_ms: i64,
    ) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        if image.restore() == Restore::Loading(backup.id) {
            return Ok(());
        }
        let mut records = backup.make_room(&image)?;
        let next_producer_id = backup.image.next_producer_id().clamp(0, i64::MAX / 2) + SKIPPED_PRODUCER_IDS;
        records.extend([
            MetadataRecord::Restore(Restore::Loading(backup.id)),
            MetadataRecord::ProducerIds { next_producer_id },
        ]);
        if backup.image.remote().is_used() {
            records
                .push(MetadataRecord::Remote(RemoteRecord::Generations(backup.image.remote().generations.of_copy())));
            let deleted = backup.image.remote().deleted_topics.keys();
            records.extend(deleted.map(|id| MetadataRecord::Remote(RemoteRecord::DeletedTopic(*id, 0))));
        }
        records.extend(self.plan_restored_topics(&image, backup, topics, factor, now_ms)?);
        records.extend(backup.image.to_records().into_iter().filter(|record| moment_of(record) == Moment::Beginning));
        records.extend(self.plan_restored_defaults(&backup.image, &records));
        self.commit(&records).await
    }

    fn plan_restored_topics(
        &self,
        image: &Image,
        backup: &Backup,
        topics: &[RestoredTopic],
        factor: i16,
        now_ms: i64,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        check_partitions(image, topics.iter().map(|topic| topic.ends.len()).sum(), self.config.partitions_max)?;
        let (leaving, brokers) = (self.leaving(), image.replicas_max(self.quorum().voters.len()));
        let (placer, mut records, mut placed) = (Placer::new(image, &leaving), Vec::new(), Vec::new());
        let mut listed = topics.iter();
        for old in backup.image.topics().filter(|topic| is_backed_up(&topic.name)) {
            let is_same = |new: &&RestoredTopic| {
                new.id == old.id && new.ends.len() == old.partitions.len() && check_topic_name(&old.name).is_ok()
            };
            let (Some(new), Some(first), topic_id) = (listed.next().filter(is_same), old.partition(0), old.id) else {
                return Err(InvalidRequest("The backup's list of topics does not match its metadata.".into()));
            };
            let factor = if factor > 0 { factor } else { first.wanted().len().min(brokers).max(1) as i16 };
            records.push(MetadataRecord::CreateTopic { topic_id, name: old.name.clone() });
            records.push(MetadataRecord::RestoredEnds {
                topic_id,
                offsets: new.ends.clone(),
                epoch: epoch_above(old, now_ms),
            });
            for (partition, replicas) in (0..).zip(placer.place(new.ends.len(), factor, placed.len())?) {
                records.extend(new_partition(image, &leaving, (topic_id, partition), &replicas));
                placed.push(replicas);
            }
        }
        check_replicas(image, of_groups(&placed), self.config.replicas_per_broker_max)?;
        self.check_files(image, placed.iter().flatten().copied())?;
        Ok(records)
    }

    /// Adds what would have hindered the restore or acted on incomplete topics, and opens the topics. Returns what differs
    /// from the backup.
    ///
    /// # Errors
    /// This restore has not begun, or the change cannot be committed.
    pub async fn finish_restore(&self, backup: &Backup) -> Result<Vec<String>, ControllerError> {
        let _guard = self.lock_changes().await?;
        let (image, finished) = (self.image.load(), Restore::Unconfirmed(backup.id));
        if image.restore() == Restore::Loading(backup.id) {
            let mut records = backup.image.to_records();
            records.retain(|record| moment_of(record) == Moment::End);
            // The old cluster may still be running, and must not write a table together with this one.
            for record in &mut records {
                if let MetadataRecord::Table { table: Some(table), .. } = record {
                    Arc::make_mut(table).writer = self.random.uuid();
                }
            }
            records.push(MetadataRecord::Restore(finished));
            self.commit(&records).await?;
        } else if image.restore() != finished {
            return Err(PolicyViolation("The restore of this backup has not begun.".into()));
        }
        Ok(backup.notes(&image))
    }

    /// Resumes retention.
    ///
    /// # Errors
    /// The restore is incomplete, or the change cannot be committed.
    pub async fn confirm_restore(&self) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        match self.image.load().restore() {
            Restore::None => Ok(()),
            Restore::Loading(_) => Err(ControllerError::incomplete_restore()),
            Restore::Unconfirmed(_) => self.commit(&[MetadataRecord::Restore(Restore::None)]).await,
        }
    }
}

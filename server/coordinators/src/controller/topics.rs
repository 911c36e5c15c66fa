//! Creating, growing and deleting topics (Kafka `ReplicationControlManager`).

use std::collections::{BTreeMap, BTreeSet, HashSet};

use tidemark_wire::own_topics::{METADATA, is_backed_up, is_coordinated};
use uuid::Uuid;

use super::{
    capacity::{check_partitions, check_replicas, of_groups},
    configs::check_topic_configs,
    controller::Controller,
    error::ControllerError::{
        self, InvalidAssignment, InvalidPartitions, InvalidReplicationFactor, InvalidRequest, InvalidTopic,
    },
    namespaces::{check_deletion, check_namespace, check_settings},
    placement::{Placer, check_assignment, check_available, manual},
    warnings,
};
use crate::metadata::{Image, MetadataRecord, PartitionInfo, Topic, check_topic_name, first_replicas};

/// The most partitions that one request may create (Kafka `ReplicationControlManager.MAX_PARTITIONS_PER_BATCH`).
const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;

/// The number of positions in the placement rotation at which a new topic may begin.
const START_MAX: u64 = 1 << 16;

/// A topic to create.
#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    /// The name of the topic.
    pub name: String,
    /// The number of partitions, or -1 for the broker's default.
    pub partitions: i32,
    /// The replication factor, or -1 for the broker's default.
    pub replication_factor: i16,
    /// The brokers of each partition, as an alternative to the two counts.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// The topic's settings. A null value is rejected.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic that was created, or only validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The id of the topic. After a validation, no topic has this id.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: i32,
    /// The replication factor.
    pub replication_factor: i16,
    /// The settings that were set on the topic itself.
    pub configs: BTreeMap<String, String>,
}

/// A topic by name or by id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By id.
    Id(Uuid),
}

/// A request to add partitions to a topic.
#[derive(Debug, Clone, Default)]
pub struct GrowTopic {
    /// The name of the topic.
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// Replicas of each new partition, or none to let the controller choose.
    pub assignments: Option<Vec<Vec<i32>>>,
}

impl Controller {
    /// Returns the partitions of a topic that is created without a number.
    pub fn default_partitions(&self, topic: &str) -> i32 {
        if self.config.ordered_topic == Some(topic) { 1 } else { self.config.default_partitions }
    }

    /// Creates topics. Each is validated separately, and the valid ones are committed together.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        validate_only: bool,
    ) -> Vec<Result<CreatedTopic, ControllerError>> {
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return topics.iter().map(|_| Err(error.clone())).collect(),
        };
        let mut image = Image::clone(&self.image.load());
        if self.requested_partitions(topics) > PARTITIONS_PER_REQUEST_MAX {
            let what = "Excessively large number of partitions per request.";
            return topics.iter().map(|_| Err(ControllerError::PolicyViolation(what.into()))).collect();
        }
        let mut names = HashSet::new();
        let doubled: HashSet<&str> =
            topics.iter().map(|topic| topic.name.as_str()).filter(|name| !names.insert(*name)).collect();
        let mut records = Vec::new();
        let mut responses = Vec::with_capacity(topics.len());
        for topic in topics {
            let judged = if doubled.contains(topic.name.as_str()) {
                Err(InvalidRequest("Duplicate topic name.".into()))
            } else if image.restore().is_loading() && is_backed_up(&topic.name) {
                Err(ControllerError::incomplete_restore())
            } else {
                self.plan_topic(&image, topic)
            };
            responses.push(judged.map(|(created, planned)| {
                planned.iter().for_each(|record| image.apply(record));
                records.extend(planned);
                created
            }));
        }
        if !validate_only && let Err(error) = self.commit(&records).await {
            for response in responses.iter_mut().filter(|response| response.is_ok()) {
                *response = Err(error.clone());
            }
        }
        responses
    }

    /// The number of partitions that these topics would have together.
    pub fn requested_partitions(&self, topics: &[NewTopic]) -> usize {
        let requested = |topic: &NewTopic| match topic.partitions {
            -1 if topic.assignments.is_empty() => self.default_partitions(&topic.name).max(0) as usize,
            -1 => topic.assignments.len(),
            count => usize::try_from(count).unwrap_or(0),
        };
        topics.iter().map(requested).sum()
    }

    pub(super) fn plan_topic(
        &self,
        image: &Image,
        topic: &NewTopic,
    ) -> Result<(CreatedTopic, Vec<MetadataRecord>), ControllerError> {
        let name = &topic.name;
        if name == METADATA.name {
            return Err(InvalidRequest(format!("Creation of internal topic {name} is prohibited.")));
        }
        check_topic_name(name).map_err(|error| InvalidTopic(error.to_string()))?;
        if image.topic(name).is_some() {
            return Err(ControllerError::TopicExists(name.clone()));
        }
        // Kafka checks for collisions only with the topics that existed before the request.
        if let Some(other) = self.image.load().topic_colliding(name).filter(|other| other.name != *name) {
            return Err(InvalidTopic(format!("Topic '{name}' collides with existing topic: {}", other.name)));
        }
        let assignments = self.assignments(image, topic)?;
        check_namespace(image, name, assignments.len())?;
        check_partitions(image, assignments.len(), self.config.partitions_max)?;
        check_replicas(image, of_groups(&assignments), self.config.replicas_per_broker_max)?;
        // The files that remain for other uses also cover these two topics, without which no group could work.
        if !is_coordinated(name) {
            self.check_files(image, assignments.iter().flatten().copied())?;
        }
        let configs = check_topic_configs(&topic.configs)?;
        check_settings(image, name, &configs)?;
        self.check_tiering(image, name, &Default::default(), &configs)?;
        self.check_payloads(image, &Default::default(), &configs)?;
        let topic_id = self.random.uuid();
        let mut records = vec![MetadataRecord::CreateTopic { topic_id, name: name.clone() }];
        let replication_factor = assignments.first().map_or(0, |replicas| replicas.len() as i16);
        let partitions = assignments.len() as i32;
        let factor = assignments.first().map_or(1, Vec::len);
        warnings::of_factor(name, factor);
        configs.iter().for_each(|(key, value)| warnings::of_setting(name, factor, key, value));
        let leaving = self.leaving();
        for (partition, replicas) in (0..).zip(assignments) {
            records.extend(new_partition(image, &leaving, (topic_id, partition), &replicas));
        }
        for (key, value) in &configs {
            records.push(MetadataRecord::TopicConfig { topic_id, key: key.clone(), value: Some(value.clone()) });
        }
        Ok((CreatedTopic { id: topic_id, partitions, replication_factor, configs }, records))
    }

    fn assignments(&self, image: &Image, topic: &NewTopic) -> Result<Vec<Vec<i32>>, ControllerError> {
        if !topic.assignments.is_empty() {
            if topic.replication_factor != -1 {
                let what = "A manual partition assignment was specified, but replication factor was not set to -1.";
                return Err(InvalidRequest(what.into()));
            }
            if topic.partitions != -1 {
                let what = "A manual partition assignment was specified, but numPartitions was not set to -1.";
                return Err(InvalidRequest(what.into()));
            }
            return manual(image, &self.leaving(), &topic.assignments);
        }
        let partitions = if topic.partitions == -1 { self.default_partitions(&topic.name) } else { topic.partitions };
        if partitions < 1 {
            return Err(InvalidPartitions("Number of partitions was set to an invalid non-positive value.".into()));
        }
        let factor = if topic.replication_factor == -1 {
            self.default_replicas(image, &topic.name)
        } else {
            topic.replication_factor
        };
        if factor < 1 {
            let what = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(InvalidReplicationFactor(what.into()));
        }
        check_partitions(image, partitions as usize, self.config.partitions_max)?;
        // A random start spreads the leaders of single-partition topics over the brokers.
        let start = self.random.below(START_MAX) as usize;
        Placer::new(image, &self.leaving()).place(partitions as usize, factor, start)
    }

    /// Adds partitions to topics. Each topic is validated and committed separately.
    pub async fn create_partitions(
        &self,
        topics: &[GrowTopic],
        validate_only: bool,
    ) -> Vec<Result<(), ControllerError>> {
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return topics.iter().map(|_| Err(error.clone())).collect(),
        };
        let mut names = HashSet::new();
        let doubled: HashSet<&str> =
            topics.iter().map(|topic| topic.name.as_str()).filter(|name| !names.insert(*name)).collect();
        let mut responses = Vec::with_capacity(topics.len());
        for topic in topics {
            responses.push(if doubled.contains(topic.name.as_str()) {
                Err(InvalidRequest("Duplicate topic name.".into()))
            } else {
                match self.plan_growth(&self.image.load(), topic) {
                    Ok(records) if !validate_only => self.commit(&records).await,
                    planned => planned.map(drop),
                }
            });
        }
        responses
    }

    fn plan_growth(&self, image: &Image, topic: &GrowTopic) -> Result<Vec<MetadataRecord>, ControllerError> {
        let known = image.topic(&topic.name).ok_or(ControllerError::UnknownTopic)?;
        let have = known.partitions.len() as i32;
        if topic.count == have {
            return Err(InvalidPartitions(format!("Topic already has {have} partition(s).")));
        }
        if topic.count < have {
            let what = format!(
                "The topic {} currently has {have} partition(s); {} would not be an increase.",
                topic.name, topic.count
            );
            return Err(InvalidPartitions(what));
        }
        let more = (topic.count - have) as usize;
        check_namespace(image, &topic.name, more)?;
        check_partitions(image, more, self.config.partitions_max)?;
        let first = known.partitions.first();
        let factor = first.map_or(1, |first| first.wanted().len());
        let leaving = self.leaving();
        let assignments = match &topic.assignments {
            Some(given) if given.len() != more => {
                let what = format!(
                    "Attempted to add {more} additional partition(s), but only {} assignment(s) were specified.",
                    given.len()
                );
                return Err(InvalidAssignment(what));
            }
            Some(given) => {
                for (partition, replicas) in (have..).zip(given) {
                    check_assignment(image, replicas, Some(factor))?;
                    check_available(image, &leaving, partition, replicas)?;
                }
                given.clone()
            }
            None => Placer::new(image, &leaving).place(more, factor as i16, growth_start(image, known))?,
        };
        check_replicas(image, of_groups(&assignments), self.config.replicas_per_broker_max)?;
        self.check_files(image, assignments.iter().flatten().copied())?;
        let partitions = (have..).zip(assignments);
        Ok(partitions
            .flat_map(|(partition, replicas)| new_partition(image, &leaving, (known.id, partition), &replicas))
            .collect())
    }

    /// Deletes topics, and returns the name and id of each.
    pub async fn delete_topics(&self, topics: &[TopicRef]) -> Vec<Result<(String, Uuid), ControllerError>> {
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return topics.iter().map(|_| Err(error.clone())).collect(),
        };
        let image = self.image.load();
        let mut gone = HashSet::new();
        let mut responses: Vec<Result<(String, Uuid), ControllerError>> = Vec::with_capacity(topics.len());
        for topic in topics {
            let (found, unknown) = match topic {
                TopicRef::Name(name) => (image.topic(name), ControllerError::UnknownTopic),
                TopicRef::Id(id) => (image.topic_by_id(*id), ControllerError::UnknownTopicId),
            };
            responses.push(
                match found.ok_or(unknown).and_then(|found| check_deletion(&image, &found.name).map(|()| found)) {
                    Err(error) => Err(error),
                    Ok(found) if !gone.insert(found.id) => Err(InvalidRequest("Duplicate topic name.".into())),
                    Ok(found) => Ok((found.name.clone(), found.id)),
                },
            );
        }
        let losses =
            responses.iter().flatten().filter_map(|(name, topic_id)| self.plan_deleted_table(&image, name, *topic_id));
        let records: Vec<_> =
            gone.into_iter().map(|topic_id| MetadataRecord::DeleteTopic { topic_id }).chain(losses).collect();
        if let Err(error) = self.commit(&records).await {
            responses
                .iter_mut()
                .filter(|response| response.is_ok())
                .for_each(|response| *response = Err(error.clone()));
        }
        responses
    }
}

/// Returns the records of a new partition. A replicated one gets a first leader, so that clients can connect at once
/// and no other member starts an election.
pub(super) fn new_partition(
    image: &Image,
    leaving: &BTreeSet<i32>,
    (topic_id, partition): (Uuid, i32),
    brokers: &[i32],
) -> Vec<MetadataRecord> {
    let replicas = first_replicas(brokers);
    let mut records = vec![MetadataRecord::CreatePartition { topic_id, partition, replicas }];
    let can_lead = |id: &&i32| image.is_available(**id) && !leaving.contains(*id);
    if brokers.len() > 1
        && let Some(&leader) = brokers.iter().find(can_lead)
    {
        let (leader_epoch, isr) = (-1, brokers.to_vec());
        records.push(MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch, isr });
    }
    records
}

/// Returns the position at which new partitions continue the rotation, assuming that the first ones have not moved.
fn growth_start(image: &Image, topic: &Topic) -> usize {
    let led_by = topic.partitions.first().map_or(0, PartitionInfo::preferred_leader);
    let place = image.brokers().position(|broker| broker.id == led_by).unwrap_or(0);
    place + topic.partitions.len()
}

//! Opens and inspects the directories, and runs the steps of a recovery in order. `group` and `plan` make the
//! decisions.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use tidemark_record::BatchBuilder;
use tidemark_wire::own_topics::METADATA;

use super::{
    error::RecoverError,
    group::{RaftGroupReport, RecoveryAction, SurvivingLog, decide, epoch_above, longest},
    plan,
};
use crate::{
    metadata::{Image, PartitionInfo, Topic},
    node::{StartError, metadata_log},
    os::{clock::Clock, disk::SharedDisk, random::Random},
    partition::METADATA_LOG,
    raft::{MetaProperties, NodeId, ReplicaKey, ReplicaSummary, SoleVoter, Storage, StorageConfig, random_incarnation},
};

const METADATA_TOPIC: &str = METADATA.name;

/// One directory.
#[derive(Debug)]
struct OpenDirectory {
    broker_id: i32,
    storage: Arc<Storage>,
    remains: BTreeMap<ReplicaKey, ReplicaSummary>,
}

/// The directories of a cluster, locked so that no broker can start on them.
#[derive(Debug)]
pub struct Recovery {
    opened: Vec<OpenDirectory>,
    /// The number of recoveries of the cluster. The last one may be incomplete.
    recovery: u32,
    image: Image,
    random: Random,
    /// The metadata's log.
    pub metadata: RaftGroupReport,
    /// Every partition, by topic.
    pub partitions: Vec<RaftGroupReport>,
    /// Directories that belong to no cluster yet: their brokers join as they are.
    pub empty: Vec<PathBuf>,
}

impl Recovery {
    /// Opens the directories as a starting broker would, and inspects them. Blocks on the disk.
    ///
    /// # Errors
    /// The directories conflict, one is in use or unreadable, or no metadata log is left.
    pub fn open(disk: &SharedDisk, dirs: &[PathBuf], random: &Random) -> Result<Self, RecoverError> {
        Self::open_as(disk, dirs, random, StorageConfig::new)
    }

    pub(super) fn open_as(
        disk: &SharedDisk,
        dirs: &[PathBuf],
        random: &Random,
        config: impl Fn(PathBuf, i32) -> StorageConfig,
    ) -> Result<Self, RecoverError> {
        let (mut found, mut empty) = (Vec::new(), Vec::new());
        for dir in dirs {
            if !MetaProperties::are_in(disk, dir) {
                return Err(RecoverError::NoData(dir.clone()));
            }
            let properties = MetaProperties::of(disk, dir)?;
            match (properties.cluster_id.is_empty(), properties.quorum.is_empty()) {
                (true, _) => empty.push(dir.clone()),
                (false, true) => return Err(RecoverError::Alone(dir.clone())),
                (false, false) => found.push((dir.clone(), properties)),
            }
        }
        let recovery = belong_together(&found)?;
        let mut opened = Vec::new();
        for (dir, properties) in found {
            let config = StorageConfig { recovers: true, ..config(dir, properties.node_id) };
            let storage = Storage::open(disk.clone(), &config, random)?;
            let remains = storage.remains().into_iter().collect();
            opened.push(OpenDirectory { broker_id: properties.node_id, storage, remains });
        }
        opened.sort_by_key(|opened| opened.broker_id);
        let metadata = metadata_group(&opened);
        let image = match longest(&metadata.found) {
            Some(longest) => image_of(&opened, longest.broker_id)?,
            None => return Err(RecoverError::NoMetadata),
        };
        let partitions = image.topics().flat_map(|topic| partitions_of(topic, &opened)).collect();
        Ok(Self { opened, recovery, image, random: random.clone(), metadata, partitions, empty })
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        self.image.cluster_id()
    }

    #[cfg(test)]
    pub(super) fn image(&self) -> &Image {
        &self.image
    }

    /// Returns the brokers that own the directories.
    pub fn brokers(&self) -> Vec<i32> {
        self.opened.iter().map(|opened| opened.broker_id).collect()
    }

    /// Returns the registered brokers whose directories are absent. They must start with empty ones.
    pub fn missing(&self) -> Vec<i32> {
        let known = self.image.brokers().map(|broker| broker.id);
        known.filter(|id| self.opened.iter().all(|opened| opened.broker_id != *id)).collect()
    }

    /// Whether anything would be changed: a group has lost its majority, or a recovery was interrupted.
    pub fn is_needed(&self) -> bool {
        self.forces() || self.opened.iter().any(|opened| self.is_unfinished(opened))
    }

    /// Whether a recovery was interrupted.
    pub fn was_interrupted(&self) -> bool {
        self.opened.iter().any(|opened| self.is_unfinished(opened))
    }

    fn forces(&self) -> bool {
        let survives = |group: &RaftGroupReport| matches!(group.action, RecoveryAction::Survives { .. });
        survives(&self.metadata) || self.partitions.iter().any(survives)
    }

    fn is_unfinished(&self, opened: &OpenDirectory) -> bool {
        let properties = opened.storage.properties();
        properties.recovering.is_some() || properties.recovery < self.recovery
    }

    /// Performs the recovery. If it is interrupted, it must be repeated with the same directories.
    ///
    /// # Errors
    /// The disk failed.
    pub fn carry_out(self) -> Result<(), RecoverError> {
        let forces = self.forces();
        let recovery = self.recovery + u32::from(forces);
        let Some(metadata_survivor) = self.metadata_survivor() else { return Err(RecoverError::NoMetadata) };
        let survivor = (metadata_survivor.broker_id, metadata_survivor.storage.properties().directory_id.clone());
        let node = self.metadata_node(metadata_survivor);
        let pending = self.opened.iter().filter(|opened| forces || self.is_unfinished(opened));
        let pending: Vec<&OpenDirectory> = pending.collect();
        for opened in &pending {
            opened.storage.begin_recovery(recovery)?;
        }
        if forces {
            // The metadata log comes first, because it records the plan for the other logs.
            metadata_survivor.storage.make_sole(&[self.sole_metadata(node)?])?;
            for opened in &self.opened {
                opened.storage.make_sole(&self.soles_on(opened.broker_id))?;
            }
        }
        for opened in pending {
            let mut incarnation = node.incarnation();
            if opened.broker_id != metadata_survivor.broker_id {
                // This broker later joins again and copies the log.
                let mut replicas = opened.storage.replicas().into_iter();
                if let Some((_, replica)) = replicas.find(|(key, _)| *key == METADATA_LOG) {
                    opened.storage.abandon_replica(&replica)?;
                }
                incarnation = random_incarnation(&self.random);
            }
            opened.storage.end_recovery(recovery, survivor.clone(), incarnation)?;
        }
        self.close()
    }

    /// Closes and unlocks the directories.
    ///
    /// # Errors
    /// The disk failed.
    pub fn close(self) -> Result<(), RecoverError> {
        for opened in &self.opened {
            opened.storage.close()?;
        }
        Ok(())
    }

    /// Returns the directory whose metadata log survives.
    fn metadata_survivor(&self) -> Option<&OpenDirectory> {
        let longest = longest(&self.metadata.found)?;
        self.opened.iter().find(|opened| opened.broker_id == longest.broker_id)
    }

    /// Returns the id of the surviving metadata replica. It is new only if the replica gave up its id or had none.
    fn metadata_node(&self, metadata_survivor: &OpenDirectory) -> NodeId {
        let remains = metadata_survivor.remains.get(&METADATA_LOG).filter(|remains| !remains.given_up);
        let other = || NodeId::new(metadata_survivor.broker_id, random_incarnation(&self.random));
        remains.and_then(|remains| remains.node).unwrap_or_else(other)
    }

    fn sole_metadata(&self, node: NodeId) -> Result<SoleVoter, RecoverError> {
        let epoch = match self.metadata.action {
            RecoveryAction::Survives { epoch, .. } => epoch,
            _ => epoch_above(&self.metadata.found, 0),
        };
        let records = plan::records(&self.image, &self.partitions);
        let (mut builder, now_ms) = (BatchBuilder::new(), Clock::system().wall_ms());
        records.iter().for_each(|record| builder.append_plain(now_ms, None, Some(&record.encode())));
        let batch = builder.build().map_err(|error| StartError::Metadata(error.to_string()))?;
        Ok(SoleVoter { key: METADATA_LOG, node, epoch, batch: Some(batch.to_vec()) })
    }

    fn soles_on(&self, broker: i32) -> Vec<SoleVoter> {
        let sole = |group: &RaftGroupReport| {
            let RecoveryAction::Survives { epoch, .. } = group.action else { return None };
            let node = plan::survivor(&self.image, group).filter(|node| node.broker_id == broker)?;
            Some(SoleVoter { key: group.key, node: node.into(), epoch, batch: None })
        };
        self.partitions.iter().filter_map(sole).collect()
    }
}

/// Checks that the directories belong together, and returns the number of recoveries of their cluster.
fn belong_together(found: &[(PathBuf, MetaProperties)]) -> Result<u32, RecoverError> {
    let Some((one, first)) = found.first() else { return Err(RecoverError::NoMetadata) };
    let recovery = found.iter().map(|(_, properties)| properties.recovery).max().unwrap_or(0);
    for (place, (other, properties)) in found.iter().enumerate() {
        if properties.cluster_id != first.cluster_id {
            let (cluster_id, other_id) = (first.cluster_id.clone(), properties.cluster_id.clone());
            return Err(RecoverError::OtherCluster { one: one.clone(), cluster_id, other: other.clone(), other_id });
        }
        if properties.recovery < recovery && properties.recovering.is_none() {
            return Err(RecoverError::LeftOut(other.clone()));
        }
        let broker_id = properties.node_id;
        if let Some((one, _)) = found[..place].iter().find(|(_, before)| before.node_id == broker_id) {
            return Err(RecoverError::SameBroker { broker_id, one: one.clone(), other: other.clone() });
        }
    }
    let begun = found.iter().filter_map(|(_, properties)| properties.recovering).max();
    Ok(recovery.max(begun.unwrap_or(0)))
}

fn found(opened: &[OpenDirectory], key: ReplicaKey) -> Vec<SurvivingLog> {
    let found = |opened: &OpenDirectory| {
        let remains = opened.remains.get(&key)?.clone();
        Some(SurvivingLog { broker_id: opened.broker_id, remains })
    };
    opened.iter().filter_map(found).collect()
}

fn metadata_group(opened: &[OpenDirectory]) -> RaftGroupReport {
    let found = found(opened, METADATA_LOG);
    let voters = longest(&found).map(|longest| longest.remains.voters.concat()).unwrap_or_default();
    let mut brokers: Vec<i32> = voters.into_iter().map(NodeId::broker).collect();
    brokers.sort_unstable();
    brokers.dedup();
    // Brokers cannot continue with a log that is in no Raft group.
    let action = decide(&found, |found| found.remains.node.is_some(), 0);
    RaftGroupReport { key: METADATA_LOG, topic: METADATA_TOPIC.to_owned(), brokers, found, action }
}

fn partitions_of(topic: &Topic, opened: &[OpenDirectory]) -> Vec<RaftGroupReport> {
    let group = |(partition, info): (i32, &PartitionInfo)| {
        let key = (topic.id, partition);
        let found = found(opened, key);
        let stays = |found: &SurvivingLog| {
            let own = info.replica_on(found.broker_id);
            match found.remains.node {
                Some(node) => own == Some(node.into()),
                None => own.is_some_and(|own| info.replicas == [own]),
            }
        };
        let action = decide(&found, stays, info.leader_epoch);
        RaftGroupReport { key, topic: topic.name.clone(), brokers: info.broker_ids(), found, action }
    };
    (0..).zip(&topic.partitions).map(group).collect()
}

/// Returns the image of all records in a broker's metadata log. The recovery commits them all.
fn image_of(opened: &[OpenDirectory], broker_id: i32) -> Result<Image, RecoverError> {
    let storage = opened.iter().find(|opened| opened.broker_id == broker_id).map(|opened| &opened.storage);
    let replicas = storage.map(|storage| storage.replicas()).unwrap_or_default();
    let replica = replicas.into_iter().find(|(key, _)| *key == METADATA_LOG);
    let (_, replica) = replica.ok_or(RecoverError::NoMetadata)?;
    Ok(metadata_log::replay_all(&replica)?)
}

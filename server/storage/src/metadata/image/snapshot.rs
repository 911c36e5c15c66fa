//! Converts an image into the records of a snapshot. `controller` writes them to the metadata log.

use std::sync::Arc;

use uuid::Uuid;

use super::Image;
use crate::metadata::{
    Namespace, Route, UndoRecord,
    feature::GROUP_VERSION,
    record::MetadataRecord,
    topic::{PartitionInfo, Replica, Topic},
};

impl Image {
    /// Returns records that rebuild this image when they are applied to an empty one.
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if !self.cluster_id.is_empty() {
            records.push(MetadataRecord::Cluster { cluster_id: self.cluster_id.clone() });
        }
        for (&broker_id, &directory_id) in &self.former_directories {
            let (incarnation, host, port) = (Uuid::nil(), String::new(), 0);
            let (rack, raft, fenced) = (None, None, true);
            let registered = MetadataRecord::RegisterBroker {
                broker_id,
                incarnation,
                host,
                port,
                listeners: Vec::new(),
                rack,
                raft,
                directory_id,
                fenced,
            };
            records.extend([registered, MetadataRecord::UnregisterBroker { broker_id }]);
        }
        records.extend(self.brokers.values().map(|broker| MetadataRecord::RegisterBroker {
            broker_id: broker.id,
            incarnation: broker.incarnation,
            directory_id: broker.directory_id,
            host: broker.host.clone(),
            port: broker.port,
            listeners: broker.listeners.clone(),
            rack: broker.rack.clone(),
            raft: broker.raft.clone(),
            fenced: broker.fenced,
        }));
        for (broker_id, configs) in &self.broker_configs {
            records.extend(configs.iter().map(|(key, value)| MetadataRecord::BrokerConfig {
                broker_id: *broker_id,
                key: key.clone(),
                value: Some(value.clone()),
            }));
        }
        for (owner, configs) in self.owner_configs() {
            records.extend(configs.iter().map(|(key, value)| MetadataRecord::OwnerConfig {
                owner: owner.clone(),
                key: key.clone(),
                value: Some(value.clone()),
            }));
        }
        for (entity, quotas) in self.quota_entries() {
            records.extend(quotas.iter().map(|(key, value)| MetadataRecord::ClientQuota {
                entity: entity.clone(),
                key: key.clone(),
                value: Some(*value),
            }));
        }
        if self.feature_level(GROUP_VERSION) == 0 {
            // This feature is enabled unless a record disables it.
            records.push(MetadataRecord::FeatureLevel { name: GROUP_VERSION.to_owned(), level: 0 });
        }
        let features = self.feature_levels.iter();
        records
            .extend(features.map(|(name, level)| MetadataRecord::FeatureLevel { name: name.clone(), level: *level }));
        // These follow the feature level that allows them.
        let capacities = self.capacities.iter();
        records.extend(
            capacities.map(|(&broker_id, &replicas_max)| MetadataRecord::BrokerCapacity { broker_id, replicas_max }),
        );
        records.extend(self.routes.iter().map(route_record).chain(self.namespaces.iter().map(namespace_record)));
        for (name, table) in self.tables.iter() {
            records.push(MetadataRecord::Table { name: name.clone(), table: Some(table.clone()) });
        }
        records.extend(self.security.to_records().map(MetadataRecord::Security));
        records.extend(self.tenants.to_records().map(MetadataRecord::Tenant));
        records.extend(self.defaults.to_records().map(MetadataRecord::Defaults));
        records.extend((self.repair != Default::default()).then(|| MetadataRecord::Repair(self.repair.clone())));
        // Each deleted topic exists for a moment, before another one takes its name.
        for (&topic_id, deleted) in &self.undo.deleted {
            topic_records(&deleted.topic, &mut records);
            records.push(MetadataRecord::Undo(UndoRecord::Keep(topic_id, deleted.at_ms)));
            records.push(MetadataRecord::DeleteTopic { topic_id });
        }
        self.topics().for_each(|topic| topic_records(topic, &mut records));
        records.extend(self.remote.to_records().map(MetadataRecord::Remote));
        records.extend(self.losses.all().cloned().map(MetadataRecord::Loss));
        records.extend((self.restore != Default::default()).then_some(MetadataRecord::Restore(self.restore)));
        if self.next_producer_id > 0 {
            records.push(MetadataRecord::ProducerIds { next_producer_id: self.next_producer_id });
        }
        records
    }
}

fn namespace_record((name, namespace): (&String, &Namespace)) -> MetadataRecord {
    MetadataRecord::Namespace { name: name.clone(), namespace: Some(*namespace) }
}

fn route_record((name, route): (&String, &Arc<Route>)) -> MetadataRecord {
    MetadataRecord::Route { name: name.clone(), route: Some(route.clone()) }
}

fn topic_records(topic: &Topic, records: &mut Vec<MetadataRecord>) {
    let topic_id = topic.id;
    records.push(MetadataRecord::CreateTopic { topic_id, name: topic.name.clone() });
    records.extend(topic.configs.iter().map(|(key, value)| MetadataRecord::TopicConfig {
        topic_id,
        key: key.clone(),
        value: Some(value.clone()),
    }));
    if !topic.mirrored_offsets.is_empty() {
        records.push(MetadataRecord::MirroredOffsets { topic_id, offsets: topic.mirrored_offsets.clone() });
    }
    if !topic.restored_ends.is_empty() {
        records.push(MetadataRecord::RestoredEnds {
            topic_id,
            offsets: topic.restored_ends.clone(),
            epoch: topic.restored_epoch,
        });
    }
    if topic.undo != Default::default() {
        records.push(MetadataRecord::Undo(UndoRecord::Topic(topic_id, topic.undo.clone())));
    }
    records
        .extend(topic.damaged_slices.all().map(|damaged| MetadataRecord::DamagedSlice(damaged.clone().into(), false)));
    let mirror = topic.mirror.iter().cloned();
    records.extend(mirror.map(|mirror| MetadataRecord::TopicMirror { topic_id, mirror }));
    records.extend(
        (!topic.breaks.is_empty()).then(|| MetadataRecord::CopyBreaks { topic_id, breaks: topic.breaks.clone() }),
    );
    records.extend(topic.offset_maps.values().map(|map| MetadataRecord::CopyOffsets { topic_id, map: map.clone() }));
    records.extend(topic.keeps_fewer_replicas.then_some(MetadataRecord::FewerReplicas { topic_id, is_chosen: true }));
    for (partition, info) in (0..).zip(&topic.partitions) {
        let replicas = info.replicas.clone();
        let mut created = PartitionInfo::new(replicas.clone());
        records.push(MetadataRecord::CreatePartition { topic_id, partition, replicas: replicas.clone() });
        if created.last_incarnation != info.last_incarnation {
            let last_incarnation = info.last_incarnation;
            records.push(MetadataRecord::PartitionReplicas { topic_id, partition, replicas, last_incarnation });
        }
        for target in targets(info) {
            created.set_target(target.as_deref());
            records.push(MetadataRecord::PartitionTarget { topic_id, partition, target });
        }
        let state = |info: &PartitionInfo| (info.leader, info.leader_epoch, info.isr.clone());
        if state(info) != state(&created) {
            let (leader, leader_epoch, isr) = state(info);
            records.push(MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch, isr });
        }
    }
}

/// The sequence of targets that rebuilds a partition's state: replacements for its lost replicas, its dropped replicas,
/// and finally its current target.
fn targets(info: &PartitionInfo) -> Vec<Option<Vec<Replica>>> {
    let mut targets = Vec::new();
    if !info.lost.is_empty() {
        // Any incarnation other than the lost one will do.
        let other = |lost: &Replica| Replica::new(lost.broker_id, u32::from(lost.incarnation == 0));
        targets.extend([Some(info.lost.iter().map(other).collect()), None]);
    }
    if !info.dropped.is_empty() {
        targets.push(Some(info.dropped.clone()));
    }
    if info.target.is_some() {
        targets.push(info.target.clone());
    }
    targets
}

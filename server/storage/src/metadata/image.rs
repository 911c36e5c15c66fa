//! The metadata image, which is the result of all applied records. A copy shares everything that grows with the cluster.

mod snapshot;
mod topics;

pub use topics::TopicChange;

use std::{collections::BTreeMap, sync::Arc};

use rpds::RedBlackTreeMapSync as Map;
use tidemark_wire::{
    Secret,
    broker::CORDONED,
    scram::{Credential, Mechanism},
};
use uuid::Uuid;

use super::{
    Losses, MirrorState, Namespace, Restore,
    acl_index::AclIndex,
    broker::Broker,
    client_quota::{QuotaEntity, QuotaValue},
    config_owner::ConfigOwner,
    defaults::Defaults,
    feature::{GROUP_VERSION, TIDEMARK_VERSION},
    format::Format,
    queue_topics::{QueueTopics, StoredQueues},
    record::MetadataRecord,
    remote::{Remote, RemoteRecord},
    repair::Repair,
    route::{ROUTE_STATE_PREFIX, Route},
    security::{Security, Users},
    shared_map::ListedMap,
    table::Table,
    tenants::Tenants,
    topic::{NO_BROKER, PartitionInfo, Topic},
    undo::{Undo, UndoRecord},
};

/// The cluster's metadata at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Image {
    cluster_id: String,
    brokers: BTreeMap<i32, Broker>,
    /// The directory ids of unregistered brokers, to which replicas may still be assigned.
    former_directories: BTreeMap<i32, Uuid>,
    /// How many replicas each broker has file descriptors for, if it has said so.
    capacities: BTreeMap<i32, u32>,
    topics: topics::Topics,
    broker_configs: BTreeMap<i32, BTreeMap<String, String>>,
    client_quotas: ListedMap<QuotaEntity, BTreeMap<String, QuotaValue>>,
    owner_configs: Arc<BTreeMap<ConfigOwner, BTreeMap<String, String>>>,
    queue_topics: QueueTopics,
    /// The features with a level above 0.
    feature_levels: BTreeMap<String, i16>,
    security: Security,
    tenants: Arc<Tenants>,
    routes: Arc<BTreeMap<String, Arc<Route>>>,
    tables: Arc<BTreeMap<String, Arc<Table>>>,
    namespaces: Map<String, Namespace>,
    restore: Restore,
    losses: Losses,
    remote: Arc<Remote>,
    defaults: Arc<Defaults>,
    repair: Repair,
    undo: Undo,
    next_producer_id: i64,
}

impl Image {
    /// Applies one record. A record about something that does not exist has no effect.
    pub fn apply(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::Cluster { cluster_id } => {
                self.cluster_id.clone_from(cluster_id);
                // Clusters older than this feature have no record for it, but already supported the protocol.
                self.feature_levels.entry(GROUP_VERSION.to_owned()).or_insert(1);
            }
            MetadataRecord::Snapshot => *self = Self::default(),
            MetadataRecord::CreateTopic { topic_id, name } => self.topics.create(*topic_id, name),
            MetadataRecord::DeleteTopic { topic_id } => self.delete_topic(*topic_id),
            MetadataRecord::Remote(record) => Arc::make_mut(&mut self.remote).apply(record),
            MetadataRecord::Defaults(record) => Arc::make_mut(&mut self.defaults).apply(record),
            MetadataRecord::Repair(repair) => self.repair.clone_from(repair),
            MetadataRecord::Undo(record) => self.apply_to_undo(record),
            MetadataRecord::DamagedSlice(damaged, has_ended) => {
                if let Some(topic) = self.topic_mut(&damaged.topic_id) {
                    topic.damaged_slices.apply(damaged, *has_ended);
                }
            }
            MetadataRecord::TopicConfig { topic_id, key, value } => {
                if let Some(topic) = self.topic_mut(topic_id) {
                    set(&mut topic.configs, key, value.as_deref());
                }
            }
            MetadataRecord::MirroredOffsets { topic_id, offsets } => {
                self.topic_mut(topic_id).into_iter().for_each(|topic| topic.mirrored_offsets.clone_from(offsets));
            }
            MetadataRecord::RestoredEnds { topic_id, offsets, epoch } => {
                self.topic_mut(topic_id)
                    .into_iter()
                    .for_each(|topic| (topic.restored_ends, topic.restored_epoch) = (offsets.clone(), *epoch));
            }
            MetadataRecord::Restore(restore) => self.restore = *restore,
            MetadataRecord::CopyBreaks { topic_id, breaks } => {
                self.topic_mut(topic_id).into_iter().for_each(|topic| topic.breaks.clone_from(breaks));
            }
            MetadataRecord::CopyOffsets { topic_id, map } => {
                if let Some(topic) = self.topic_mut(topic_id) {
                    topic.offset_maps.insert(map.partition, map.clone());
                }
            }
            MetadataRecord::Loss(loss) => self.losses.set(loss),
            MetadataRecord::FewerReplicas { topic_id, is_chosen } => {
                self.topic_mut(topic_id).into_iter().for_each(|topic| topic.keeps_fewer_replicas = *is_chosen);
            }
            MetadataRecord::TopicMirror { topic_id, mirror } => {
                if let Some(topic) = self.topic_mut(topic_id) {
                    topic.mirror = Some(mirror.clone());
                    // A failback gives the topic the offsets of its new source.
                    if mirror.state == MirrorState::Reversing {
                        (topic.breaks, topic.offset_maps) = Default::default();
                    }
                }
            }
            MetadataRecord::ClientQuota { entity, key, value } => self.set_quota(entity, key, *value),
            MetadataRecord::FeatureLevel { name, level: 0 } => drop(self.feature_levels.remove(name)),
            MetadataRecord::FeatureLevel { name, level } => drop(self.feature_levels.insert(name.clone(), *level)),
            MetadataRecord::OwnerConfig { owner, key, value } => self.set_owner_config(owner, key, value.as_deref()),
            MetadataRecord::Route { name, route: Some(route) } => {
                drop(Arc::make_mut(&mut self.routes).insert(name.clone(), route.clone()))
            }
            MetadataRecord::Route { name, route: None } => drop(Arc::make_mut(&mut self.routes).remove(name)),
            MetadataRecord::Table { name, table: Some(table) } => {
                drop(Arc::make_mut(&mut self.tables).insert(name.clone(), table.clone()))
            }
            MetadataRecord::Table { name, table: None } => drop(Arc::make_mut(&mut self.tables).remove(name)),
            MetadataRecord::Namespace { name, namespace: Some(own) } => self.namespaces.insert_mut(name.clone(), *own),
            MetadataRecord::Namespace { name, namespace: None } => _ = self.namespaces.remove_mut(name),
            MetadataRecord::Security(record) => self.security.apply(record),
            MetadataRecord::Tenant(record) => Arc::make_mut(&mut self.tenants).apply(record),
            MetadataRecord::ProducerIds { next_producer_id } => {
                self.next_producer_id = self.next_producer_id.max(*next_producer_id);
            }
            MetadataRecord::RegisterBroker { .. }
            | MetadataRecord::FenceBroker { .. }
            | MetadataRecord::UnfenceBroker { .. }
            | MetadataRecord::UnregisterBroker { .. }
            | MetadataRecord::BrokerCapacity { .. }
            | MetadataRecord::BrokerConfig { .. } => self.apply_to_broker(record),
            MetadataRecord::CreatePartition { .. }
            | MetadataRecord::PartitionState { .. }
            | MetadataRecord::PartitionReplicas { .. }
            | MetadataRecord::PartitionTarget { .. } => self.apply_to_partition(record),
        }
    }

    fn delete_topic(&mut self, topic_id: Uuid) {
        // The settings do not say whether a topic was tiered earlier.
        if self.remote.is_used() && self.topic_by_id(topic_id).is_some() {
            Arc::make_mut(&mut self.remote).apply(&RemoteRecord::DeletedTopic(topic_id, 0));
        }
        self.undo.loading.remove_mut(&topic_id);
        self.topics.delete(topic_id);
    }

    fn apply_to_undo(&mut self, record: &UndoRecord) {
        match record {
            UndoRecord::Topic(id, undo) => {
                let Some(topic) = self.topic_mut(id) else { return };
                topic.undo.clone_from(undo);
                match &undo.origin {
                    Some(origin) if origin.is_loading() => self.undo.loading.insert_mut(*id, origin.clone()),
                    _ => _ = self.undo.loading.remove_mut(id),
                }
            }
            UndoRecord::Keep(id, at_ms) => {
                if let Some(topic) = self.topic_by_id(*id).cloned() {
                    self.undo.keep(topic, *at_ms);
                }
            }
            UndoRecord::Forget(id) => self.undo.forget(*id),
        }
    }

    fn apply_to_broker(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::RegisterBroker {
                broker_id,
                incarnation,
                host,
                port,
                listeners,
                rack,
                raft,
                directory_id,
                fenced,
            } => {
                let broker = Broker {
                    id: *broker_id,
                    incarnation: *incarnation,
                    directory_id: *directory_id,
                    host: host.clone(),
                    port: *port,
                    listeners: listeners.clone(),
                    rack: rack.clone(),
                    raft: raft.clone(),
                    fenced: *fenced,
                };
                self.brokers.insert(*broker_id, broker);
                self.former_directories.remove(broker_id);
            }
            MetadataRecord::FenceBroker { broker_id, incarnation } => self.fence(*broker_id, incarnation, true),
            MetadataRecord::UnfenceBroker { broker_id, incarnation } => self.fence(*broker_id, incarnation, false),
            MetadataRecord::BrokerCapacity { broker_id, replicas_max } => {
                self.capacities.insert(*broker_id, *replicas_max);
            }
            MetadataRecord::UnregisterBroker { broker_id } => {
                self.capacities.remove(broker_id);
                Arc::make_mut(&mut self.defaults).files.remove(broker_id);
                let gone = self.brokers.remove(broker_id).filter(|gone| !gone.directory_id.is_nil());
                self.former_directories.extend(gone.map(|gone| (gone.id, gone.directory_id)));
            }
            MetadataRecord::BrokerConfig { broker_id, key, value } => {
                let configs = self.broker_configs.entry(*broker_id).or_default();
                set(configs, key, value.as_deref());
                if configs.is_empty() {
                    self.broker_configs.remove(broker_id);
                }
            }
            _ => {}
        }
    }

    fn set_quota(&mut self, entity: &QuotaEntity, key: &str, value: Option<QuotaValue>) {
        self.client_quotas.update(entity.clone(), |quotas| match value {
            Some(value) => _ = quotas.insert(key.to_owned(), value),
            None => _ = quotas.remove(key),
        });
    }

    fn fence(&mut self, broker_id: i32, incarnation: &Uuid, fenced: bool) {
        if let Some(broker) = self.brokers.get_mut(&broker_id).filter(|broker| broker.incarnation == *incarnation) {
            broker.fenced = fenced;
        }
    }

    fn apply_to_partition(&mut self, record: &MetadataRecord) {
        let topics = &mut self.topics;
        match record {
            MetadataRecord::CreatePartition { topic_id, partition, replicas } => {
                topics.add_partition(*topic_id, *partition, PartitionInfo::new(replicas.clone()));
            }
            MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch, isr } => {
                topics.change_partition(*topic_id, *partition, |known| {
                    if *leader_epoch >= known.leader_epoch {
                        (known.leader, known.leader_epoch) = (*leader, *leader_epoch);
                        known.isr.clone_from(isr);
                    }
                });
            }
            MetadataRecord::PartitionReplicas { topic_id, partition, replicas, last_incarnation } => {
                topics.change_partition(*topic_id, *partition, |known| known.set_replicas(replicas, *last_incarnation));
            }
            MetadataRecord::PartitionTarget { topic_id, partition, target } => {
                topics.change_partition(*topic_id, *partition, |known| known.set_target(target.as_deref()));
            }
            _ => {}
        }
    }

    fn topic_mut(&mut self, topic_id: &Uuid) -> Option<&mut Topic> {
        self.topics.get_mut(*topic_id).map(|(topic, _)| topic)
    }

    /// Returns the topics that differ from those of another image: first the deleted ones, and then the others by name.
    /// If this image has recently come from that one, the other topics cost nothing.
    pub fn topic_changes<'a>(&'a self, old: &'a Self) -> Vec<TopicChange<'a>> {
        self.topics.changes_since(&old.topics)
    }

    /// What the cluster knows about its store.
    pub fn remote(&self) -> &Remote {
        &self.remote
    }

    #[doc(hidden)]
    pub fn defaults(&self) -> &Defaults {
        &self.defaults
    }

    #[doc(hidden)]
    pub fn repair(&self) -> &Repair {
        &self.repair
    }

    /// Whether the brokers have the same defaults in another image.
    #[doc(hidden)]
    pub fn has_defaults_of(&self, other: &Self) -> bool {
        self.defaults == other.defaults
            && self.broker_configs == other.broker_configs
            && self.brokers.len() == other.brokers.len()
    }

    #[doc(hidden)]
    pub fn undo(&self) -> &Undo {
        &self.undo
    }

    /// The cluster's id; empty before the first record.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// All brokers in the order of their ids, including fenced ones.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Broker> {
        self.brokers.values()
    }

    /// Finds a broker by its id.
    pub fn broker(&self, id: i32) -> Option<&Broker> {
        self.brokers.get(&id)
    }

    /// The directory id from a broker's last registration, if it had one, even if the broker was unregistered since.
    pub fn directory_of(&self, broker_id: i32) -> Option<Uuid> {
        let registered = self.broker(broker_id).map(|broker| broker.directory_id);
        registered.or_else(|| self.former_directories.get(&broker_id).copied()).filter(|id| !id.is_nil())
    }

    /// How many replicas a broker has file descriptors for, if it has said so.
    pub fn capacity_of(&self, broker_id: i32) -> Option<u32> {
        self.capacities.get(&broker_id).copied()
    }

    /// Whether a broker is registered and not fenced.
    pub fn is_available(&self, broker_id: i32) -> bool {
        self.broker(broker_id).is_some_and(|broker| !broker.fenced)
    }

    /// The broker that leads a partition, if it is known and available. The only replica of a partition leads it.
    pub fn leader_of(&self, partition: &PartitionInfo) -> Option<i32> {
        let leader = match (partition.leader, partition.replicas.as_slice()) {
            (NO_BROKER, [only]) => only.broker_id,
            (leader, _) => leader,
        };
        self.is_available(leader).then_some(leader)
    }

    /// All topics in the order of their names.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.topics.by_name.values()
    }

    /// The topics in the order of their names, starting at `first`.
    pub fn topics_from(&self, first: &str) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.by_name.range(first.to_owned()..).map(|(_, topic)| topic)
    }

    /// The topics whose names begin with `prefix`.
    pub fn topics_under(&self, prefix: &str) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics_from(prefix).take_while(move |topic| topic.name.starts_with(prefix))
    }

    /// Whether any edge has a namespace.
    pub fn has_namespaces(&self) -> bool {
        self.namespaces.values().any(|namespace| !namespace.is_of_tenant)
    }

    /// Finds a namespace by its name, which has no dot.
    pub fn namespace(&self, name: &str) -> Option<Namespace> {
        self.namespaces.get(name).copied()
    }

    /// Finds a topic by its name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.by_name.get(name)
    }

    /// Finds a topic that has the same metric name as `name`.
    pub fn topic_colliding(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.colliding(name)
    }

    /// Finds a topic by its id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.by_id(id)
    }

    /// The total number of partitions.
    pub fn partition_count(&self) -> usize {
        self.topics.counts.partitions
    }

    /// Whether any partition should have other replicas than it has.
    #[doc(hidden)]
    pub fn has_targets(&self) -> bool {
        self.topics.counts.with_target > 0
    }

    /// The number of replicas that a broker has or should have.
    #[doc(hidden)]
    pub fn replicas_on(&self, broker_id: i32) -> usize {
        self.topics.counts.replicas.get(&broker_id).copied().unwrap_or(0)
    }

    /// The number of Raft groups in which a broker should have a member.
    #[doc(hidden)]
    pub fn members_on(&self, broker_id: i32) -> usize {
        self.topics.counts.members.get(&broker_id).copied().unwrap_or(0)
    }

    /// The dynamic settings of a broker. The id -1 selects the cluster-wide defaults.
    pub fn broker_configs(&self, broker_id: i32) -> Option<&BTreeMap<String, String>> {
        self.broker_configs.get(&broker_id)
    }

    /// A broker's own dynamic value of a setting, or else the cluster-wide one.
    pub fn broker_config(&self, broker_id: i32, key: &str) -> Option<&str> {
        [broker_id, -1].iter().find_map(|id| self.broker_configs.get(id)?.get(key)).map(String::as_str)
    }

    /// The settings of all consumer groups and metrics subscriptions that have any.
    pub fn owner_configs(&self) -> &BTreeMap<ConfigOwner, BTreeMap<String, String>> {
        &self.owner_configs
    }

    fn set_owner_config(&mut self, owner: &ConfigOwner, key: &str, value: Option<&str>) {
        let all = Arc::make_mut(&mut self.owner_configs);
        let configs = all.entry(owner.clone()).or_default();
        let mut enter = |configs: &_, is_present| {
            if let ConfigOwner::Group(group) = owner {
                self.queue_topics.enter(group, configs, is_present);
            }
        };
        enter(configs, false);
        set(configs, key, value);
        enter(configs, true);
        if configs.is_empty() {
            all.remove(owner);
        }
    }

    /// Returns the queues that are stored for a topic.
    #[doc(hidden)]
    pub fn queues_of(&self, topic: &str) -> Option<&StoredQueues> {
        self.queue_topics.0.get(topic)
    }

    /// Returns the topics whose stored queues differ in another image.
    pub(crate) fn topics_with_other_queues<'a>(&'a self, other: &'a Self) -> Vec<&'a Arc<Topic>> {
        if Arc::ptr_eq(&self.owner_configs, &other.owner_configs) {
            return Vec::new();
        }
        let added = self.queue_topics.0.keys().filter(|name| other.queues_of(name).is_none());
        let changed = other.queue_topics.0.keys().filter(|name| self.queues_of(name) != other.queues_of(name));
        added.chain(changed).filter_map(|name| self.topic(name)).collect()
    }

    /// The client quotas by entity.
    pub fn client_quotas(&self) -> &BTreeMap<QuotaEntity, BTreeMap<String, QuotaValue>> {
        self.client_quotas.list()
    }

    /// The same, without the copy that the first call after a change makes.
    #[doc(hidden)]
    pub fn quota_entries(&self) -> &Map<QuotaEntity, BTreeMap<String, QuotaValue>> {
        self.client_quotas.entries()
    }

    /// The routes by name.
    pub fn routes(&self) -> &BTreeMap<String, Arc<Route>> {
        &self.routes
    }

    /// The Iceberg tables by name.
    #[doc(hidden)]
    pub fn tables(&self) -> &BTreeMap<String, Arc<Table>> {
        &self.tables
    }

    /// Whether a route keeps its positions in this topic.
    pub fn is_route_state(&self, topic: &str) -> bool {
        let name = topic.strip_prefix(ROUTE_STATE_PREFIX).and_then(|rest| rest.rsplit_once('.'));
        name.and_then(|(name, _)| self.routes.get(name)).is_some_and(|route| route.state.0 == topic)
    }

    /// All ACLs.
    pub fn acls(&self) -> &AclIndex {
        &self.security.acls
    }

    /// All users that have a SCRAM credential.
    pub fn users(&self) -> &Users {
        self.security.users.list()
    }

    /// The same, without the copy that the first call after a change makes.
    #[doc(hidden)]
    pub fn user_entries(&self) -> &Map<String, BTreeMap<Mechanism, Credential>> {
        self.security.users.entries()
    }

    #[doc(hidden)]
    pub fn tenants(&self) -> &Tenants {
        &self.tenants
    }

    /// Whether no user and no tenant has changed since this image has come from another one.
    #[doc(hidden)]
    pub fn has_users_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.tenants, &other.tenants) && self.security.users.is_copy_of(&other.security.users)
    }

    /// A user's credential for one SCRAM mechanism.
    pub fn scram_credential(&self, user: &str, mechanism: Mechanism) -> Option<&Credential> {
        self.user_entries().get(user)?.get(&mechanism)
    }

    /// The key from which fake salts for unknown users are derived, and under which the link seals its keys. It is
    /// written with the first ACL or credential, or when the link needs it.
    pub fn login_secret(&self) -> Option<&Secret> {
        self.security.login_secret.as_ref()
    }

    /// The cluster's level of a feature, where 0 means disabled.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.feature_levels.get(name).copied().unwrap_or(0)
    }

    /// The cluster's level of `tidemark.version`.
    pub fn level(&self) -> i16 {
        self.feature_level(TIDEMARK_VERSION)
    }

    /// Whether every broker that may take part in the cluster can read this number of a format.
    pub fn allows(&self, format: Format, number: u8) -> bool {
        format.first_level(number).is_some_and(|first| first <= self.level())
    }

    /// The enabled features and their levels.
    pub fn feature_levels(&self) -> &BTreeMap<String, i16> {
        &self.feature_levels
    }

    /// The first producer id that is not part of an allocated block.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Whether the cluster's level allows a record.
    pub fn allows_record(&self, record: &MetadataRecord) -> bool {
        record.first_level() <= self.level()
    }

    /// Whether the cluster's level allows it to record losses.
    pub fn records_losses(&self) -> bool {
        self.allows_record(&MetadataRecord::Loss(Default::default()))
    }

    /// Returns the recorded losses.
    pub fn losses(&self) -> &Losses {
        &self.losses
    }

    /// How far a restore has come.
    pub fn restore(&self) -> Restore {
        self.restore
    }

    /// Whether a broker gets only the partitions that somebody assigns to it by its id.
    pub fn is_cordoned(&self, broker_id: i32) -> bool {
        self.broker_config(broker_id, CORDONED).is_some_and(|dirs| !dirs.trim().is_empty())
            || self.broker(broker_id).is_some_and(Broker::is_only_controller)
    }

    /// The most replicas that a new partition can have. It includes stopped brokers, and voters that have never started.
    pub fn replicas_max(&self, voters: usize) -> usize {
        self.brokers.len().max(voters) - self.brokers.keys().filter(|id| self.is_cordoned(**id)).count()
    }
}

fn set(configs: &mut BTreeMap<String, String>, key: &str, value: Option<&str>) {
    match value {
        Some(value) => configs.insert(key.to_owned(), value.to_owned()),
        None => configs.remove(key),
    };
}

#[cfg(test)]
mod tests;

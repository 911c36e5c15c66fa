//! The records of `__cluster_metadata`. `encoding` converts them to and from bytes.

mod encoding;

use std::sync::Arc;

use tidemark_wire::{
    continuation::{Break, OffsetMap},
    health::Loss,
};
use uuid::Uuid;

pub use encoding::RecordError;

use super::{
    Namespace, Route, Table,
    broker::{Endpoint, ListenerEndpoint},
    client_quota::{QuotaEntity, QuotaValue},
    config_owner::ConfigOwner,
    security::SecurityRecord,
    topic::Replica,
    topic_mirror::TopicMirror,
};

/// One change of the metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MetadataRecord {
    /// Sets the cluster's id. This is the first record of the log.
    Cluster {
        /// The id as 22 characters of base64url, as in Kafka.
        cluster_id: String,
    },
    /// Registers a broker and its addresses.
    RegisterBroker {
        /// The broker's node id.
        broker_id: i32,
        /// Identifies one run of the broker's process.
        incarnation: Uuid,
        /// Advertised host.
        host: String,
        /// Advertised port.
        port: u16,
        /// All listeners; see [`Broker::listeners`](super::Broker::listeners).
        listeners: Vec<ListenerEndpoint>,
        /// `broker.rack`.
        rack: Option<String>,
        /// The address for other brokers. A standalone broker has none.
        raft: Option<Endpoint>,
        /// The id of the data directory, or nil if unknown.
        directory_id: Uuid,
        /// Whether the broker still has to catch up with the metadata.
        fenced: bool,
    },
    /// Creates a topic without partitions.
    CreateTopic {
        /// The topic id.
        topic_id: Uuid,
        /// The topic name.
        name: String,
    },
    /// Adds a partition to a topic.
    CreatePartition {
        /// The topic id.
        topic_id: Uuid,
        /// The partition index.
        partition: i32,
        /// The members of the Raft group, starting with the preferred leader.
        replicas: Vec<Replica>,
    },
    /// Deletes a topic with its partitions and settings.
    DeleteTopic {
        /// The topic id.
        topic_id: Uuid,
    },
    /// Sets a topic's setting, or resets it if the value is `None`.
    TopicConfig {
        /// The topic id.
        topic_id: Uuid,
        /// The key.
        key: String,
        /// The value.
        value: Option<String>,
    },
    /// Sets or removes a dynamic broker setting.
    BrokerConfig {
        /// The broker id, or -1 for all brokers.
        broker_id: i32,
        /// The key.
        key: String,
        /// The value.
        value: Option<String>,
    },
    /// Allocates a block of producer ids.
    ProducerIds {
        /// First id of the next block.
        next_producer_id: i64,
    },
    /// Fences a broker that missed its heartbeats or is shutting down. A later incarnation is not affected.
    FenceBroker {
        /// The broker.
        broker_id: i32,
        /// The incarnation to fence.
        incarnation: Uuid,
    },
    /// Unfences a broker that has caught up.
    UnfenceBroker {
        /// The broker.
        broker_id: i32,
        /// The incarnation to unfence.
        incarnation: Uuid,
    },
    /// Removes a broker permanently.
    UnregisterBroker {
        /// The broker.
        broker_id: i32,
    },
    /// Records a report from a partition's leader. A report with an older epoch is ignored.
    PartitionState {
        /// The topic id.
        topic_id: Uuid,
        /// The partition index.
        partition: i32,
        /// The leader's broker id, or -1.
        leader: i32,
        /// The leader epoch.
        leader_epoch: i32,
        /// The broker ids of the in-sync replicas.
        isr: Vec<i32>,
    },
    /// Records the current members of a partition's Raft group.
    PartitionReplicas {
        /// The topic id.
        topic_id: Uuid,
        /// The partition index.
        partition: i32,
        /// The members, starting with the preferred leader.
        replicas: Vec<Replica>,
        /// The highest incarnation ever assigned, which may belong to a former member.
        last_incarnation: u32,
    },
    /// Clears the image. The rest of the batch rebuilds it.
    Snapshot,
    /// Sets the target of a partition's reassignment.
    PartitionTarget {
        /// The topic id.
        topic_id: Uuid,
        /// The partition index.
        partition: i32,
        /// The wanted members, starting with the preferred leader. `None` keeps the current members.
        target: Option<Vec<Replica>>,
    },
    /// Sets or removes a client quota.
    ClientQuota {
        /// The clients to which the quota applies.
        entity: QuotaEntity,
        /// The quota's key, such as `producer_byte_rate`.
        key: String,
        /// The limit, or `None` to remove it.
        value: Option<QuotaValue>,
    },
    /// Sets the cluster's level of a feature.
    FeatureLevel {
        /// Its name.
        name: String,
        /// The level, where 0 disables the feature.
        level: i16,
    },
    /// Sets a setting of a consumer group or metrics subscription, or resets it if the value is `None`.
    OwnerConfig {
        /// The resource that has the setting.
        owner: ConfigOwner,
        /// The key.
        key: String,
        /// The value.
        value: Option<String>,
    },
    /// Sets the mirroring state of a topic that is or was a copy from another cluster.
    TopicMirror {
        /// The topic.
        topic_id: Uuid,
        /// The source and the state.
        mirror: TopicMirror,
    },
    /// A mirror has copied a topic of this cluster up to these offsets.
    MirroredOffsets {
        /// The topic.
        topic_id: Uuid,
        /// The first offset that is not mirrored yet, by partition.
        offsets: Vec<i64>,
    },
    /// States how many replicas a broker has file descriptors for. Its next registration keeps the number.
    BrokerCapacity {
        /// The broker.
        broker_id: i32,
        /// The number of replicas of all partitions.
        replicas_max: u32,
    },
    /// Adds or removes a route.
    Route {
        /// The name of the route.
        name: String,
        /// Its definition, or `None` to remove it.
        route: Option<Arc<Route>>,
    },
    /// Adds or removes an Iceberg table.
    #[doc(hidden)]
    Table {
        /// The name of the table.
        name: String,
        /// Its definition, or `None` to remove it.
        table: Option<Arc<Table>>,
    },
    /// Adds, changes or removes a namespace.
    Namespace {
        /// The prefix without its dot.
        name: String,
        /// Its limits, or `None` to remove it.
        namespace: Option<Namespace>,
    },
    /// Sets the state of a restore.
    Restore(super::Restore),
    /// A topic's records up to these offsets come from a backup.
    RestoredEnds {
        /// The topic.
        topic_id: Uuid,
        /// The end offset in the backup, by partition.
        offsets: Vec<i64>,
        /// The leader epochs of the new cluster are above this one, and those of the old cluster are not.
        epoch: i32,
    },
    /// Changes an ACL, a credential or the login secret.
    Security(SecurityRecord),
    /// Sets the latest breaks in the history of a copy's source.
    CopyBreaks {
        /// The copy.
        topic_id: Uuid,
        /// The breaks, the oldest first.
        breaks: Vec<Break>,
    },
    /// Sets where a partition of a copy has the records of its source.
    CopyOffsets {
        /// The copy.
        topic_id: Uuid,
        /// The partition and its offsets.
        map: OffsetMap,
    },
    /// Changes what the cluster knows about its store.
    Remote(super::RemoteRecord),
    /// Changes the cluster's defaults.
    #[doc(hidden)]
    Defaults(super::DefaultsRecord),
    /// Changes what can be undone.
    #[doc(hidden)]
    Undo(super::UndoRecord),
    /// States that a slice is damaged, or that this has ended.
    #[doc(hidden)]
    DamagedSlice(Box<super::DamagedSlice>, bool),
    /// Sets the state of the automatic repair.
    #[doc(hidden)]
    Repair(super::Repair),
    /// Changes a tenant or one of its users.
    #[doc(hidden)]
    Tenant(super::TenantRecord),
    /// Records or acknowledges a loss.
    Loss(Loss),
    /// States whether an operator has given one of Tidemark's own topics fewer replicas than it would take.
    FewerReplicas {
        /// The topic.
        topic_id: Uuid,
        /// Whether the topic keeps them.
        is_chosen: bool,
    },
}

#[cfg(any(test, feature = "test-hooks"))]
#[doc(hidden)]
impl MetadataRecord {
    /// The registration of an unfenced broker with placeholder values.
    pub fn registers(broker_id: i32) -> Self {
        let (incarnation, directory_id) = (Uuid::nil(), Uuid::nil());
        let (host, rack, raft) = ("h".to_owned(), None, None);
        Self::RegisterBroker {
            broker_id,
            incarnation,
            host,
            port: 1,
            listeners: Vec::new(),
            rack,
            raft,
            directory_id,
            fenced: false,
        }
    }
}

#[cfg(test)]
pub(super) mod tests;

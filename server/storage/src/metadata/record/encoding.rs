//! Encodes a record as a kind byte, a version byte and its fields. All earlier versions stay readable. An unknown kind
//! or version is an error, because skipping it would make the images of two brokers differ.

use uuid::Uuid;

use super::MetadataRecord;
use crate::metadata::{
    FieldReader, FieldWriter, Namespace, Route, Table,
    broker::{Endpoint, ListenerEndpoint},
    client_quota::{EntityType, QuotaEntity, QuotaValue},
    config_owner::ConfigOwner,
    continuation,
    format::Format,
    losses,
    security::{ACL, LOGIN_SECRET, SecurityRecord},
    topic::{Replica, first_replicas},
    topic_mirror::{MirrorState, TopicMirror},
};

/// The reason why a record cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A newer release wrote the record.
    #[error("metadata record kind {kind} version {version} is not known here; start the version that wrote it")]
    Unknown {
        /// Kind byte.
        kind: u8,
        /// Version byte.
        version: u8,
    },
    /// The bytes do not fit the kind.
    #[error("metadata record of kind {kind} is malformed")]
    Malformed {
        /// Kind byte.
        kind: u8,
    },
}

const REGISTER_BROKER: u8 = 2;
const CREATE_PARTITION: u8 = 4;
const SNAPSHOT: u8 = 15;
const CLIENT_QUOTA: u8 = 16;
const FEATURE_LEVEL: u8 = 17;
const OWNER_CONFIG: u8 = 18;
const TOPIC_MIRROR: u8 = 19;
const MIRRORED_OFFSETS: u8 = 23;
const BROKER_CAPACITY: u8 = 24;
const ROUTE: u8 = 25;
const NAMESPACE: u8 = 26;
const RESTORE: u8 = 27;
const RESTORED_ENDS: u8 = 28;
const COPY_BREAKS: u8 = 29;
const COPY_OFFSETS: u8 = 30;
const LOSS: u8 = 31;
const FEWER_REPLICAS: u8 = 32;
const REMOTE: u8 = 33;
const DEFAULTS: u8 = 34;
const UNDO: u8 = 35;
const DAMAGED_SLICE: u8 = 36;
const REPAIR: u8 = 37;
const TENANT: u8 = 38;
const TABLE: u8 = 39;
const KINDS: std::ops::RangeInclusive<u8> = 1..=TABLE;

/// Newest version of a kind.
const fn version_of(kind: u8) -> u8 {
    match kind {
        // Version 1 added the incarnations of replicas.
        CREATE_PARTITION => 1,
        // Version 1 added the Raft port and fencing, and version 2 the listeners.
        REGISTER_BROKER => 2,
        // Version 1 added the options.
        ROUTE => 1,
        _ => 0,
    }
}

/// The encoded size of a replica.
const REPLICA_LEN: usize = 8;
/// The encoded size of a broker id.
const BROKER_ID_LEN: usize = 4;
/// The smallest encoded size of one part of a quota entity.
const ENTITY_LEN_MIN: usize = 3;

impl MetadataRecord {
    fn kind(&self) -> u8 {
        match self {
            Self::Cluster { .. } => 1,
            Self::RegisterBroker { .. } => REGISTER_BROKER,
            Self::CreateTopic { .. } => 3,
            Self::CreatePartition { .. } => CREATE_PARTITION,
            Self::DeleteTopic { .. } => 5,
            Self::TopicConfig { .. } => 6,
            Self::BrokerConfig { .. } => 7,
            Self::ProducerIds { .. } => 8,
            Self::FenceBroker { .. } => 9,
            Self::UnfenceBroker { .. } => 10,
            Self::UnregisterBroker { .. } => 11,
            Self::PartitionState { .. } => 12,
            Self::PartitionReplicas { .. } => 13,
            Self::PartitionTarget { .. } => 14,
            Self::Snapshot => SNAPSHOT,
            Self::ClientQuota { .. } => CLIENT_QUOTA,
            Self::FeatureLevel { .. } => FEATURE_LEVEL,
            Self::OwnerConfig { .. } => OWNER_CONFIG,
            Self::TopicMirror { .. } => TOPIC_MIRROR,
            Self::MirroredOffsets { .. } => MIRRORED_OFFSETS,
            Self::BrokerCapacity { .. } => BROKER_CAPACITY,
            Self::Route { .. } => ROUTE,
            Self::Table { .. } => TABLE,
            Self::Namespace { .. } => NAMESPACE,
            Self::Restore(_) => RESTORE,
            Self::Remote(_) => REMOTE,
            Self::Defaults(_) => DEFAULTS,
            Self::Undo(_) => UNDO,
            Self::Repair(_) => REPAIR,
            Self::Tenant(_) => TENANT,
            Self::DamagedSlice(..) => DAMAGED_SLICE,
            Self::CopyBreaks { .. } => COPY_BREAKS,
            Self::CopyOffsets { .. } => COPY_OFFSETS,
            Self::Loss(_) => LOSS,
            Self::FewerReplicas { .. } => FEWER_REPLICAS,
            Self::RestoredEnds { .. } => RESTORED_ENDS,
            Self::Security(record) => record.kind(),
        }
    }

    /// A record without the newer fields keeps its older version, so older brokers can read it during a rolling upgrade.
    fn version(&self) -> u8 {
        match self {
            Self::RegisterBroker { listeners, .. } if listeners.is_empty() => 1,
            Self::Route { route, .. } if route.as_ref().is_none_or(|route| route.options.is_empty()) => 0,
            _ => version_of(self.kind()),
        }
    }

    /// Returns the lowest level of `tidemark.version` at which the record may be written.
    pub fn first_level(&self) -> i16 {
        Format::MetadataRecord(self.kind()).first_level(self.version()).unwrap_or(i16::MAX)
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(self.kind());
        out.byte(self.version());
        match self {
            Self::Cluster { cluster_id } => out.text(cluster_id),
            Self::RegisterBroker { .. }
            | Self::FenceBroker { .. }
            | Self::UnfenceBroker { .. }
            | Self::BrokerCapacity { .. }
            | Self::UnregisterBroker { .. } => self.encode_registration(&mut out),
            Self::CreateTopic { topic_id, name } => {
                out.uuid(topic_id);
                out.text(name);
            }
            Self::DeleteTopic { topic_id } => out.uuid(topic_id),
            Self::Namespace { name, namespace } => {
                out.text(name);
                Namespace::write(*namespace, &mut out);
            }
            Self::Route { name, route } => {
                out.text(name);
                out.flag(route.is_some());
                route.iter().for_each(|route| route.write(&mut out));
            }
            Self::Table { name, table } => {
                out.text(name);
                out.flag(table.is_some());
                table.iter().for_each(|table| table.write(&mut out));
            }
            Self::TopicConfig { topic_id, key, value } => {
                out.uuid(topic_id);
                out.text(key);
                out.optional_text(value.as_deref());
            }
            Self::BrokerConfig { broker_id, key, value } => {
                out.int(*broker_id);
                out.text(key);
                out.optional_text(value.as_deref());
            }
            Self::ProducerIds { next_producer_id } => out.long(*next_producer_id),
            Self::Snapshot => {}
            Self::ClientQuota { entity, key, value } => write_quota(&mut out, entity, key, *value),
            Self::FeatureLevel { name, level } => {
                out.text(name);
                out.short(level.cast_unsigned());
            }
            Self::OwnerConfig { owner, key, value } => {
                out.byte(owner.to_byte());
                out.text(owner.name());
                out.text(key);
                out.optional_text(value.as_deref());
            }
            Self::Restore(restore) => restore.write(&mut out),
            Self::Remote(record) => record.write(&mut out),
            Self::Defaults(record) => record.write(&mut out),
            Self::Undo(record) => record.write(&mut out),
            Self::Repair(repair) => repair.write(&mut out),
            Self::Tenant(record) => record.write(&mut out),
            Self::DamagedSlice(damaged, has_ended) => {
                out.blob(&damaged.encode());
                out.flag(*has_ended);
            }
            Self::CopyBreaks { topic_id, breaks } => {
                out.uuid(topic_id);
                continuation::write_breaks(&mut out, breaks);
            }
            Self::CopyOffsets { topic_id, map } => {
                out.uuid(topic_id);
                continuation::write_map(&mut out, map);
            }
            Self::Loss(loss) => losses::write(&mut out, loss),
            Self::FewerReplicas { topic_id, is_chosen } => {
                out.uuid(topic_id);
                out.flag(*is_chosen);
            }
            Self::RestoredEnds { topic_id, offsets, epoch } => {
                out.uuid(topic_id);
                out.list(offsets, |out, offset| out.long(*offset));
                out.int(*epoch);
            }
            Self::MirroredOffsets { topic_id, offsets } => {
                out.uuid(topic_id);
                out.list(offsets, |out, offset| out.long(*offset));
            }
            Self::TopicMirror { topic_id, mirror } => {
                out.uuid(topic_id);
                write_mirror(&mut out, mirror);
            }
            Self::Security(record) => record.write(&mut out),
            partition => partition.encode_partition(&mut out),
        }
        out.finish()
    }

    /// Encodes the records that concern a broker's registration.
    fn encode_registration(&self, out: &mut FieldWriter) {
        match self {
            Self::RegisterBroker {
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
                out.int(*broker_id);
                out.uuid(incarnation);
                out.text(host);
                out.short(*port);
                out.optional_text(rack.as_deref());
                out.optional_text(raft.as_ref().map(|raft| raft.host.as_str()));
                out.short(raft.as_ref().map_or(0, |raft| raft.port));
                out.uuid(directory_id);
                out.flag(*fenced);
                ListenerEndpoint::write_list(out, listeners);
            }
            Self::FenceBroker { broker_id, incarnation } | Self::UnfenceBroker { broker_id, incarnation } => {
                out.int(*broker_id);
                out.uuid(incarnation);
            }
            Self::UnregisterBroker { broker_id } => out.int(*broker_id),
            Self::BrokerCapacity { broker_id, replicas_max } => {
                out.int(*broker_id);
                out.uint(*replicas_max);
            }
            _ => {}
        }
    }

    /// Encodes the records that concern one partition.
    fn encode_partition(&self, out: &mut FieldWriter) {
        let mut head = |topic_id: &Uuid, partition: i32| {
            out.uuid(topic_id);
            out.int(partition);
        };
        match self {
            Self::CreatePartition { topic_id, partition, replicas } => {
                head(topic_id, *partition);
                write_replicas(out, replicas);
            }
            Self::PartitionState { topic_id, partition, leader, leader_epoch, isr } => {
                head(topic_id, *partition);
                out.int(*leader);
                out.int(*leader_epoch);
                out.list(isr, |out, id| out.int(*id));
            }
            Self::PartitionReplicas { topic_id, partition, replicas, last_incarnation } => {
                head(topic_id, *partition);
                write_replicas(out, replicas);
                out.uint(*last_incarnation);
            }
            Self::PartitionTarget { topic_id, partition, target } => {
                head(topic_id, *partition);
                out.flag(target.is_some());
                if let Some(target) = target {
                    write_replicas(out, target);
                }
            }
            _ => {}
        }
    }

    /// Decodes a record of the current or an earlier version.
    ///
    /// # Errors
    /// The kind or version is unknown, or the bytes are malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (&[kind, version], body) = bytes.split_first_chunk::<2>().ok_or(RecordError::Malformed { kind: 0 })?;
        if !KINDS.contains(&kind) || version > version_of(kind) {
            return Err(RecordError::Unknown { kind, version });
        }
        let mut body = FieldReader::new(body);
        let record = if kind == CREATE_PARTITION || (12..SNAPSHOT).contains(&kind) {
            partition_record(&mut body, kind, version)
        } else {
            record(&mut body, kind, version)
        };
        record.filter(|_| body.is_empty()).ok_or(RecordError::Malformed { kind })
    }
}

fn record(body: &mut FieldReader, kind: u8, version: u8) -> Option<MetadataRecord> {
    Some(match kind {
        1 => MetadataRecord::Cluster { cluster_id: body.text()? },
        REGISTER_BROKER => {
            let (broker_id, incarnation, host) = (body.int()?, body.uuid()?, body.text()?);
            let (port, rack) = (body.short()?, body.optional_text()?);
            let (raft, directory_id, fenced) = match version {
                0 => (None, Uuid::nil(), false),
                _ => (raft_endpoint(body)?, body.uuid()?, body.flag()?),
            };
            let listeners = if version < 2 { Vec::new() } else { ListenerEndpoint::read_list(body)? };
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
            }
        }
        3 => MetadataRecord::CreateTopic { topic_id: body.uuid()?, name: body.text()? },
        5 => MetadataRecord::DeleteTopic { topic_id: body.uuid()? },
        6 => MetadataRecord::TopicConfig { topic_id: body.uuid()?, key: body.text()?, value: body.optional_text()? },
        7 => MetadataRecord::BrokerConfig { broker_id: body.int()?, key: body.text()?, value: body.optional_text()? },
        8 => MetadataRecord::ProducerIds { next_producer_id: body.long()? },
        9 => MetadataRecord::FenceBroker { broker_id: body.int()?, incarnation: body.uuid()? },
        SNAPSHOT => MetadataRecord::Snapshot,
        CLIENT_QUOTA => {
            let (entity, key, is_set, bits) = (quota_entity(body)?, body.text()?, body.flag()?, body.long()?);
            let value = match is_set {
                true => Some(QuotaValue::from_bits(bits)?),
                false => None,
            };
            MetadataRecord::ClientQuota { entity, key, value }
        }
        FEATURE_LEVEL => MetadataRecord::FeatureLevel { name: body.text()?, level: body.short()?.cast_signed() },
        OWNER_CONFIG => {
            let owner = ConfigOwner::from_byte(body.byte()?, body.text()?)?;
            MetadataRecord::OwnerConfig { owner, key: body.text()?, value: body.optional_text()? }
        }
        MIRRORED_OFFSETS => {
            MetadataRecord::MirroredOffsets { topic_id: body.uuid()?, offsets: body.list(8, FieldReader::long)? }
        }
        REMOTE => MetadataRecord::Remote(crate::metadata::RemoteRecord::read(body)?),
        DEFAULTS => MetadataRecord::Defaults(crate::metadata::DefaultsRecord::read(body)?),
        UNDO => MetadataRecord::Undo(crate::metadata::UndoRecord::read(body)?),
        TENANT => MetadataRecord::Tenant(crate::metadata::TenantRecord::read(body)?),
        REPAIR => MetadataRecord::Repair(crate::metadata::Repair::read(body)?),
        DAMAGED_SLICE => {
            MetadataRecord::DamagedSlice(crate::metadata::DamagedSlice::decode(body.blob()?)?.into(), body.flag()?)
        }
        RESTORE => MetadataRecord::Restore(crate::metadata::Restore::read(body)?),
        RESTORED_ENDS => MetadataRecord::RestoredEnds {
            topic_id: body.uuid()?,
            offsets: body.list(8, FieldReader::long)?,
            epoch: body.int()?,
        },
        COPY_BREAKS => MetadataRecord::CopyBreaks { topic_id: body.uuid()?, breaks: continuation::read_breaks(body)? },
        COPY_OFFSETS => MetadataRecord::CopyOffsets { topic_id: body.uuid()?, map: continuation::read_map(body)? },
        LOSS => MetadataRecord::Loss(losses::read(body)?),
        FEWER_REPLICAS => MetadataRecord::FewerReplicas { topic_id: body.uuid()?, is_chosen: body.flag()? },
        TOPIC_MIRROR => MetadataRecord::TopicMirror { topic_id: body.uuid()?, mirror: read_mirror(body)? },
        BROKER_CAPACITY => MetadataRecord::BrokerCapacity { broker_id: body.int()?, replicas_max: body.uint()? },
        NAMESPACE => MetadataRecord::Namespace { name: body.text()?, namespace: Namespace::read(body)? },
        ROUTE => MetadataRecord::Route {
            name: body.text()?,
            route: if body.flag()? { Some(Route::read(body, version)?.into()) } else { None },
        },
        TABLE => MetadataRecord::Table {
            name: body.text()?,
            table: if body.flag()? { Some(Table::read(body)?.into()) } else { None },
        },
        ACL..=LOGIN_SECRET => MetadataRecord::Security(SecurityRecord::read(body, kind)?),
        10 => MetadataRecord::UnfenceBroker { broker_id: body.int()?, incarnation: body.uuid()? },
        _ => MetadataRecord::UnregisterBroker { broker_id: body.int()? },
    })
}

fn partition_record(body: &mut FieldReader, kind: u8, version: u8) -> Option<MetadataRecord> {
    let (topic_id, partition) = (body.uuid()?, body.int()?);
    Some(match kind {
        CREATE_PARTITION => {
            let replicas = match version {
                0 => first_replicas(&body.list(BROKER_ID_LEN, FieldReader::int)?),
                _ => read_replicas(body)?,
            };
            MetadataRecord::CreatePartition { topic_id, partition, replicas }
        }
        12 => {
            let (leader, leader_epoch, isr) = (body.int()?, body.int()?, body.list(BROKER_ID_LEN, FieldReader::int)?);
            MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch, isr }
        }
        13 => {
            let (replicas, last_incarnation) = (read_replicas(body)?, body.uint()?);
            MetadataRecord::PartitionReplicas { topic_id, partition, replicas, last_incarnation }
        }
        _ => {
            let target = if body.flag()? { Some(read_replicas(body)?) } else { None };
            MetadataRecord::PartitionTarget { topic_id, partition, target }
        }
    })
}

/// Reads an entity, in which each type may occur once.
fn quota_entity(body: &mut FieldReader) -> Option<QuotaEntity> {
    let parts =
        body.list(ENTITY_LEN_MIN, |body| Some((EntityType::from_byte(body.byte()?)?, body.optional_text()?)))?;
    let count = parts.len();
    let entity: QuotaEntity = parts.into_iter().collect();
    (entity.len() == count).then_some(entity)
}

/// Reads an optional address. Without a host, the port must be 0.
fn raft_endpoint(body: &mut FieldReader) -> Option<Option<Endpoint>> {
    match (body.optional_text()?, body.short()?) {
        (None, 0) => Some(None),
        (None, _) => None,
        (Some(host), port) => Some(Some(Endpoint { host, port })),
    }
}

fn write_replicas(out: &mut FieldWriter, replicas: &[Replica]) {
    out.list(replicas, |out, replica| {
        out.int(replica.broker_id);
        out.uint(replica.incarnation);
    });
}

fn read_replicas(body: &mut FieldReader) -> Option<Vec<Replica>> {
    body.list(REPLICA_LEN, |body| Some(Replica::new(body.int()?, body.uint()?)))
}

fn write_quota(out: &mut FieldWriter, entity: &QuotaEntity, key: &str, value: Option<QuotaValue>) {
    let parts: Vec<_> = entity.iter().collect();
    out.list(&parts, |out, (kind, name)| {
        out.byte(**kind as u8);
        out.optional_text(name.as_deref());
    });
    out.text(key);
    out.flag(value.is_some());
    out.long(value.map_or(0, QuotaValue::to_bits));
}

fn write_mirror(out: &mut FieldWriter, mirror: &TopicMirror) {
    let TopicMirror { source_cluster_id, source_topic_id, source_topic, epoch, state } = mirror;
    out.text(source_cluster_id);
    out.uuid(source_topic_id);
    out.text(source_topic);
    out.int(*epoch);
    match state {
        MirrorState::Mirroring => out.byte(0),
        MirrorState::Stopped(why) => {
            out.byte(1);
            out.text(why);
        }
        MirrorState::Promoting => out.byte(2),
        MirrorState::Promoted => out.byte(3),
        MirrorState::Reversing => out.byte(4),
        MirrorState::Waiting => out.byte(5),
    }
}

fn read_mirror(body: &mut FieldReader) -> Option<TopicMirror> {
    let (source_cluster_id, source_topic_id, source_topic) = (body.text()?, body.uuid()?, body.text()?);
    let epoch = body.int()?;
    let state = match body.byte()? {
        0 => MirrorState::Mirroring,
        1 => MirrorState::Stopped(body.text()?),
        2 => MirrorState::Promoting,
        3 => MirrorState::Promoted,
        4 => MirrorState::Reversing,
        5 => MirrorState::Waiting,
        _ => return None,
    };
    Some(TopicMirror { source_cluster_id, source_topic_id, source_topic, epoch, state })
}

//! Tests of the record encoding, and the generator of records that the image tests also use.

use proptest::{prelude::*, sample::select};
use tidemark_wire::{
    continuation::Span,
    scram::{Credential, Mechanism},
    slice::Slice,
    undo::Origin,
};

use super::*;
use crate::metadata::{
    Acl, DamagedSlice, DefaultsRecord, Generations, Operation, PatternType, Permission, RemoteRecord, ResourceType,
    Restore, Retention, Shortening, TopicUndo, UndoRecord, client_quota::EntityType, topic::first_replicas,
    topic_mirror::MirrorState,
};

/// Uses few brokers, topics and partitions, so that records often refer to the same ones.
pub(crate) fn any_record() -> impl Strategy<Value = MetadataRecord> {
    prop_oneof![
        of_brokers(),
        of_topics(),
        of_partitions(),
        of_quotas(),
        of_features(),
        of_owners(),
        of_mirrors(),
        of_security()
    ]
}

fn of_security() -> impl Strategy<Value = MetadataRecord> {
    let acl = || {
        (select(PatternType::VALUES), "[ab]", select(Permission::VALUES)).prop_map(
            |(pattern_type, name, permission)| {
                let (resource_type, operation) = (ResourceType::Topic, Operation::Read);
                Acl {
                    resource_type,
                    pattern_type,
                    name,
                    principal: "User:a".into(),
                    host: "*".into(),
                    operation,
                    permission,
                }
            },
        )
    };
    let credential =
        any::<[u8; 3]>().prop_map(|salt| Credential::from_salted_password(Mechanism::Sha256, b"p", &salt, 4096));
    let user = ("[ab]", select(Mechanism::ALL.to_vec()), proptest::option::of(credential));
    prop_oneof![
        acl().prop_map(SecurityRecord::CreateAcl),
        acl().prop_map(SecurityRecord::DeleteAcl),
        user.prop_map(|(user, mechanism, credential)| SecurityRecord::Credential { user, mechanism, credential }),
        text().prop_map(|secret| SecurityRecord::LoginSecret(secret.into())),
    ]
    .prop_map(MetadataRecord::Security)
}

fn of_quotas() -> impl Strategy<Value = MetadataRecord> {
    let kind = prop_oneof![Just(EntityType::User), Just(EntityType::ClientId), Just(EntityType::Ip)];
    let entity = proptest::collection::btree_map(kind, proptest::option::of(text()), 0..3);
    let value = proptest::option::of(0..3_i32).prop_map(|value| value.and_then(|value| QuotaValue::new(value.into())));
    (entity, text(), value).prop_map(|(entity, key, value)| MetadataRecord::ClientQuota { entity, key, value })
}

fn of_features() -> impl Strategy<Value = MetadataRecord> {
    (text(), 0..3_i16).prop_map(|(name, level)| MetadataRecord::FeatureLevel { name, level })
}

fn of_owners() -> impl Strategy<Value = MetadataRecord> {
    let owner = prop_oneof![text().prop_map(ConfigOwner::Group), text().prop_map(ConfigOwner::ClientMetrics)];
    (owner, text(), proptest::option::of(text())).prop_map(|(owner, key, value)| MetadataRecord::OwnerConfig {
        owner,
        key,
        value,
    })
}

fn of_mirrors() -> impl Strategy<Value = MetadataRecord> {
    let state = prop_oneof![
        Just(MirrorState::Mirroring),
        text().prop_map(MirrorState::Stopped),
        Just(MirrorState::Promoting),
        Just(MirrorState::Promoted),
        Just(MirrorState::Reversing),
        Just(MirrorState::Waiting),
    ];
    let mirror = (text(), id(), text(), any::<i32>(), state).prop_map(
        |(source_cluster_id, source_topic_id, source_topic, epoch, state)| TopicMirror {
            source_cluster_id,
            source_topic_id,
            source_topic,
            epoch,
            state,
        },
    );
    let offsets = proptest::collection::vec(any::<i64>(), 0..4);
    let route = (text(), id(), proptest::option::of(text()), offsets.clone(), any::<bool>());
    let route = route.prop_map(|(name, id, condition, starts, has_password)| {
        let options = condition.iter().map(|text| (name.clone(), text.clone())).collect();
        Arc::new(Route { target: (name, id), condition, options, starts, has_password, ..Route::default() })
    });
    let limits = any::<(i32, i64, bool)>().prop_map(|(partitions_max, bytes_max, is_of_tenant)| Namespace {
        partitions_max,
        bytes_max,
        is_of_tenant,
    });
    prop_oneof![
        (text(), proptest::option::of(limits))
            .prop_map(|(name, namespace)| MetadataRecord::Namespace { name, namespace }),
        (text(), proptest::option::of(route)).prop_map(|(name, route)| MetadataRecord::Route { name, route }),
        (text(), proptest::option::of((text(), id(), any::<u32>()))).prop_map(|(name, table)| {
            let table = table.map(|(location, writer, ms)| {
                let interval = std::time::Duration::from_millis(ms.into());
                Arc::new(Table { location, writer, interval, ..Default::default() })
            });
            MetadataRecord::Table { name, table }
        }),
        (id(), mirror).prop_map(|(topic_id, mirror)| MetadataRecord::TopicMirror { topic_id, mirror }),
        (0..4, any::<u32>())
            .prop_map(|(broker_id, replicas_max)| MetadataRecord::BrokerCapacity { broker_id, replicas_max }),
        (id(), offsets.clone()).prop_map(|(topic_id, offsets)| MetadataRecord::RestoredEnds {
            topic_id,
            epoch: offsets.len() as i32,
            offsets
        }),
        (id(), any::<i64>(), ".{0,8}").prop_map(|(topic_id, at_ms, cause)| MetadataRecord::CopyBreaks {
            topic_id,
            breaks: vec![Break { at_ms, cause }]
        }),
        (id(), 0..3, any::<[i64; 8]>())
            .prop_map(|(topic_id, partition, numbers)| offset_map(topic_id, partition, numbers)),
        ("[ab/]{0,3}", "[xy]", any::<[i64; 3]>(), any::<bool>()).prop_map(
            |(site, id, [version, records, at_ms], is_acknowledged)| {
                MetadataRecord::Loss(Loss {
                    site,
                    id,
                    version,
                    records,
                    at_ms,
                    message: "lost".into(),
                    is_acknowledged,
                })
            }
        ),
        (id(), any::<u64>(), any::<i64>()).prop_map(|(id, current, ms)| MetadataRecord::Remote(match current % 3 {
            0 => RemoteRecord::DeletedTopic(id, ms),
            1 => RemoteRecord::EmptiedTopic(id),
            _ => RemoteRecord::Generations(Generations {
                current,
                earlier: vec![current / 2],
                adopted_ms: ms,
                directories: [(id, ms.to_string())].into(),
            }),
        })),
        any_of_lifetimes(id()),
        (id(), any::<bool>()).prop_map(|(topic_id, is_chosen)| MetadataRecord::FewerReplicas { topic_id, is_chosen }),
        (id(), 0..3_usize).prop_map(|(id, state)| MetadataRecord::Restore(
            [Restore::None, Restore::Loading(id), Restore::Unconfirmed(id)][state]
        )),
        (id(), offsets).prop_map(|(topic_id, offsets)| MetadataRecord::MirroredOffsets { topic_id, offsets }),
    ]
}

fn id() -> impl Strategy<Value = Uuid> + Clone {
    (0..4_u128).prop_map(Uuid::from_u128)
}

fn text() -> impl Strategy<Value = String> + Clone {
    "[a-cß.]{0,4}"
}

fn replicas() -> impl Strategy<Value = Vec<Replica>> + Clone {
    // The map keeps the brokers distinct.
    let replicas = proptest::collection::btree_map(0..5, 0..3_u32, 0..5).prop_map(|replicas| {
        replicas.into_iter().map(|(id, incarnation)| Replica::new(id, incarnation)).collect::<Vec<_>>()
    });
    replicas.prop_shuffle()
}

fn of_brokers() -> impl Strategy<Value = MetadataRecord> {
    let raft = proptest::option::of((text(), any::<u16>()).prop_map(|(host, port)| Endpoint { host, port }));
    let address = (text(), any::<u16>(), proptest::option::of(text()), raft);
    prop_oneof![
        text().prop_map(|cluster_id| MetadataRecord::Cluster { cluster_id }),
        (0..5, (id(), id()), address, any::<bool>()).prop_map(|(broker_id, ids, (host, port, rack, raft), fenced)| {
            let (incarnation, directory_id) = ids;
            let listeners =
                rack.iter().map(|name| ListenerEndpoint { name: name.clone(), host: "h".into(), port: 7 }).collect();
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
        }),
        (0..5, id()).prop_map(|(broker_id, incarnation)| MetadataRecord::FenceBroker { broker_id, incarnation }),
        (0..5, id()).prop_map(|(broker_id, incarnation)| MetadataRecord::UnfenceBroker { broker_id, incarnation }),
        (0..5).prop_map(|broker_id| MetadataRecord::UnregisterBroker { broker_id }),
        (-1..5, text(), proptest::option::of(text()))
            .prop_map(|(broker_id, key, value)| MetadataRecord::BrokerConfig { broker_id, key, value }),
        Just(MetadataRecord::Snapshot),
        any::<i64>().prop_map(|next_producer_id| MetadataRecord::ProducerIds { next_producer_id }),
    ]
}

fn of_topics() -> impl Strategy<Value = MetadataRecord> {
    prop_oneof![
        id().prop_map(|topic_id| MetadataRecord::CreateTopic { topic_id, name: format!("t{}", topic_id.as_u128()) }),
        id().prop_map(|topic_id| MetadataRecord::DeleteTopic { topic_id }),
        (id(), text(), proptest::option::of(text())).prop_map(|(topic_id, key, value)| MetadataRecord::TopicConfig {
            topic_id,
            key,
            value
        }),
    ]
}

fn of_partitions() -> impl Strategy<Value = MetadataRecord> {
    let isr = proptest::collection::vec(0..5, 0..4);
    prop_oneof![
        (id(), 0..3, replicas()).prop_map(|(topic_id, partition, replicas)| MetadataRecord::CreatePartition {
            topic_id,
            partition,
            replicas
        }),
        (id(), 0..3, -1..5, -1..4, isr).prop_map(|(topic_id, partition, leader, leader_epoch, isr)| {
            MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch, isr }
        }),
        (id(), 0..3, replicas(), 0..9_u32).prop_map(|(topic_id, partition, replicas, last_incarnation)| {
            MetadataRecord::PartitionReplicas { topic_id, partition, replicas, last_incarnation }
        }),
        (id(), 0..3, proptest::option::of(replicas())).prop_map(|(topic_id, partition, target)| {
            MetadataRecord::PartitionTarget { topic_id, partition, target }
        }),
    ]
}

proptest! {
    #[test]
    fn records_round_trip_and_cut_ones_are_refused(record in any_record()) {
        let bytes = record.encode();
        prop_assert_eq!(MetadataRecord::decode(&bytes), Ok(record));
        for cut in 0..bytes.len() {
            prop_assert!(MetadataRecord::decode(&bytes[..cut]).is_err());
        }
        let mut longer = bytes.clone();
        longer.push(0);
        prop_assert!(MetadataRecord::decode(&longer).is_err());
        let mut newer = bytes;
        newer[1] = 9;
        let refused = matches!(MetadataRecord::decode(&newer), Err(RecordError::Unknown { .. }));
        prop_assert!(refused);
    }

    #[test]
    fn arbitrary_bytes_cause_no_panic(kind in 0..24_u8, body in proptest::collection::vec(any::<u8>(), 0..100)) {
        let _ = MetadataRecord::decode(&body);
        for version in 0..2 {
            let _ = MetadataRecord::decode(&[&[kind, version], &body[..]].concat());
        }
    }
}

#[test]
fn records_from_before_replication_are_readable() {
    let (id, incarnation) = (Uuid::from_u128(7), Uuid::from_u128(9));
    let mut register = vec![2, 0, 0, 0, 0, 1];
    register.extend_from_slice(incarnation.as_bytes());
    register.extend_from_slice(&[0, 1, b'h', 0x23, 0x84, 0xff, 0xff]);
    let known = MetadataRecord::RegisterBroker {
        broker_id: 1,
        incarnation,
        host: "h".into(),
        listeners: Vec::new(),
        port: 9092,
        rack: None,
        raft: None,
        directory_id: Uuid::nil(),
        fenced: false,
    };
    assert_eq!(MetadataRecord::decode(&register), Ok(known));
    let mut create = vec![4, 0];
    create.extend_from_slice(id.as_bytes());
    create.extend_from_slice(&[0, 0, 0, 3, 0, 2, 0, 0, 0, 1, 0, 0, 0, 2]);
    let known = MetadataRecord::CreatePartition { topic_id: id, partition: 3, replicas: first_replicas(&[1, 2]) };
    assert_eq!(MetadataRecord::decode(&create), Ok(known));
}

#[test]
fn every_kind_and_version_has_a_first_level() {
    for kind in 0..=u8::MAX {
        let is_read = |version| !matches!(MetadataRecord::decode(&[kind, version]), Err(RecordError::Unknown { .. }));
        crate::metadata::Format::MetadataRecord(kind).assert_lists(is_read);
    }
}

fn offset_map(topic_id: Uuid, partition: i32, numbers: [i64; 8]) -> MetadataRecord {
    let [source_offset, copy_offset, announced_end, uncertain_len, newest_ms, from, to, len] = numbers;
    let spans =
        vec![Span { source_topic_id: topic_id, source_offset: from, copy_offset: to, len, is_current: len > 0 }];
    let map = OffsetMap {
        partition,
        version: 7,
        stage: 2,
        source_topic_id: Uuid::max(),
        source_offset,
        copy_offset,
        spans,
        announced_end,
        uncertain_len,
        newest_ms,
    };
    MetadataRecord::CopyOffsets { topic_id, map }
}

fn any_of_lifetimes(id: impl Strategy<Value = Uuid>) -> impl Strategy<Value = MetadataRecord> {
    (id, 0..8, any::<i64>(), any::<bool>()).prop_map(|(id, kind, ms, flag)| {
        let file = [("log.retention.ms".to_owned(), ms.to_string())].into();
        let undo = TopicUndo {
            purges: ms as u32,
            shortening: flag.then_some(Shortening {
                former: Retention { ms, bytes: ms / 2 },
                at_ms: ms / 3,
                is_corrected: ms < 0,
                releases_hold: ms % 2 == 0,
                lost_broker: (ms % 5 == 0).then_some(3),
            }),
            origin: (ms % 3 != 0).then(|| Origin {
                source_id: id,
                joins_replaced: flag,
                finished_ms: ms.max(0),
                open_producers: vec![ms],
                incomplete_ends: vec![ms / 7],
                ..Origin::default()
            }),
            kept_until_ms: ms / 5,
        };
        match kind {
            0 => MetadataRecord::Defaults(DefaultsRecord::File(flag.into(), file)),
            1 => MetadataRecord::Defaults(DefaultsRecord::InForce(file)),
            2 => MetadataRecord::Undo(UndoRecord::Topic(id, undo)),
            3 => MetadataRecord::Undo(UndoRecord::Keep(id, ms)),
            4 => {
                let slice = Slice { end: 9, max_timestamp: ms, ..Slice::default() };
                let damaged =
                    DamagedSlice { topic_id: id, slice, substitute: (ms < 0).then_some(slice), ..Default::default() };
                MetadataRecord::DamagedSlice(damaged.into(), flag)
            }
            5 => MetadataRecord::Repair(crate::metadata::Repair {
                is_on: flag,
                paused_until_ms: ms,
                replaced: [2, 5].into(),
                vote: (ms < 0).then_some([2, 4]),
            }),
            6 => MetadataRecord::Tenant(tenant_record(ms, flag)),
            _ => MetadataRecord::Undo(UndoRecord::Forget(id)),
        }
    })
}

fn tenant_record(number: i64, flag: bool) -> crate::metadata::TenantRecord {
    use crate::metadata::TenantRecord;
    match number.rem_euclid(4) {
        0 => TenantRecord::Set(Box::new(tidemark_wire::tenancy::Tenancy {
            name: "acme".into(),
            is_enabled: flag,
            administrators: vec!["ann".into(), "acme.bob".into()],
            sites: vec!["plant-7".into()],
            device_prefix: "hono.".into(),
            has_plain_mqtt: !flag,
            sets_retention: number < 0,
        })),
        1 => TenantRecord::Remove("acme".into()),
        2 => TenantRecord::Member("acme.bob".into(), flag),
        _ => TenantRecord::LoginMark("ann".into(), number),
    }
}

//! Compares the envelope with kafka-protocol's encoder in every version.

use std::{path::Path, sync::Arc};

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        BrokerId, FetchResponse, ProducerId, TopicName,
        fetch_response::{
            AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
        },
    },
    protocol::{Encodable, StrBytes},
};
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::os::disk::{Disk, MemoryDisk, OpenMode, SharedFile};

/// The input of both encoders.
#[derive(Debug, Clone)]
struct ReportedState {
    topic: u8,
    partition: i32,
    error: Option<ResponseError>,
    offsets: [i64; 3],
    aborted: Option<Vec<(i64, i64)>>,
    diverging: Option<(i32, i64)>,
    leader: Option<(i32, i32)>,
    preferred: Option<i32>,
    records: Vec<Vec<u8>>,
}

fn reported() -> impl Strategy<Value = ReportedState> {
    let errors = prop::option::of(prop::sample::select(vec![
        ResponseError::OffsetOutOfRange,
        ResponseError::UnknownTopicId,
        ResponseError::UnknownServerError,
    ]));
    let aborted = prop::option::of(prop::collection::vec(any::<(i64, i64)>(), 0..3));
    let records = prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..3);
    let leader = prop_oneof![Just((-1, -1)), (0..i32::MAX, any::<i32>())];
    let tags = (prop::option::of(any::<(i32, i64)>()), prop::option::of(leader));
    let place = (0..3_u8, any::<i32>(), prop::option::of(0..9_i32));
    (place, errors, any::<[i64; 3]>(), aborted, tags, records).prop_map(
        |((topic, partition, preferred), error, offsets, aborted, (diverging, leader), records)| ReportedState {
            topic,
            partition,
            error,
            offsets,
            aborted,
            diverging,
            leader,
            preferred,
            records,
        },
    )
}

fn id(topic: u8) -> Uuid {
    Uuid::from_u128(u128::from(topic) << 100 | 7)
}

/// Puts the first piece into a file at a nonzero position, and the others into memory.
fn records_of(reported: &ReportedState, disk: &MemoryDisk) -> FetchedRecords {
    let file = |bytes: &[u8]| -> SharedFile {
        let file = disk.open(Path::new("segment"), OpenMode::Create).unwrap();
        file.write_all_at(&[std::io::IoSlice::new(b"before"), std::io::IoSlice::new(bytes)], 0).unwrap();
        file
    };
    let piece = |(place, bytes): (usize, &Vec<u8>)| match place {
        0 => RecordSlice::File { file: file(bytes), position: 6, len: bytes.len() },
        _ => RecordSlice::Memory(Bytes::from(bytes.clone())),
    };
    let slices = reported.records.iter().enumerate().map(piece).collect();
    FetchedRecords { slices, bytes: reported.records.iter().map(Vec::len).sum() }
}

fn by_hand(reported: &[ReportedState], version: i16, endpoints: &[Endpoint]) -> Vec<u8> {
    let disk = MemoryDisk::new();
    let responses: Vec<_> = reported
        .iter()
        .map(|reported| PartitionResult {
            topic: if version >= TOPIC_IDS_SINCE {
                TopicKey::Id(id(reported.topic))
            } else {
                TopicKey::Name(Arc::from(format!("topic-{}", reported.topic)))
            },
            partition: reported.partition,
            error: reported.error,
            high_watermark: reported.offsets[0],
            last_stable_offset: reported.offsets[1],
            log_start_offset: reported.offsets[2],
            aborted: reported.aborted.clone(),
            diverging_epoch: reported.diverging,
            leader: reported.leader.map(|(id, epoch)| Leader { id: BrokerId(id), epoch }),
            preferred_replica: reported.preferred,
            records: records_of(reported, &disk),
        })
        .collect();
    let partitions: Vec<_> = responses.iter().collect();
    let error = (version >= SESSION_SINCE).then_some(ResponseError::InvalidFetchSessionEpoch);
    let session_id = if version >= SESSION_SINCE { 77 } else { 0 };
    let reply = Envelope { error, session_id, partitions: &partitions, endpoints }.encode(version);
    let mut out = Vec::new();
    for part in &reply.parts {
        match part {
            Part::Bytes(bytes) => out.extend_from_slice(bytes),
            Part::File { file, position, len } => {
                let start = out.len();
                out.resize(start + len, 0);
                file.read_exact_at(&mut out[start..], *position).unwrap();
            }
        }
    }
    out
}

fn by_crate(reported: &[ReportedState], version: i16, endpoints: &[Endpoint]) -> Vec<u8> {
    let partition = |reported: &ReportedState| {
        let aborted = reported.aborted.as_ref().map(|all| {
            let one = |(id, first): &(i64, i64)| {
                AbortedTransaction::default().with_producer_id(ProducerId(*id)).with_first_offset(*first)
            };
            all.iter().map(one).collect()
        });
        let mut data = PartitionData::default()
            .with_partition_index(reported.partition)
            .with_error_code(code(reported.error))
            .with_high_watermark(reported.offsets[0])
            .with_last_stable_offset(reported.offsets[1])
            .with_log_start_offset(reported.offsets[2])
            .with_aborted_transactions(aborted)
            .with_records(Some(Bytes::from(reported.records.concat())));
        if let Some((epoch, end)) = reported.diverging {
            data.diverging_epoch = EpochEndOffset::default().with_epoch(epoch).with_end_offset(end);
        }
        if let Some((id, epoch)) = reported.leader {
            data.current_leader = LeaderIdAndEpoch::default().with_leader_id(BrokerId(id)).with_leader_epoch(epoch);
        }
        if version >= PREFERRED_REPLICA_SINCE {
            data.preferred_read_replica = BrokerId(reported.preferred.unwrap_or(NO_REPLICA));
        }
        data
    };
    let topic = |reported: &[ReportedState]| {
        let topic = FetchableTopicResponse::default().with_partitions(reported.iter().map(partition).collect());
        if version >= TOPIC_IDS_SINCE {
            topic.with_topic_id(id(reported[0].topic))
        } else {
            topic.with_topic(TopicName(StrBytes::from_string(format!("topic-{}", reported[0].topic))))
        }
    };
    let endpoint = |endpoint: &Endpoint| {
        NodeEndpoint::default()
            .with_node_id(endpoint.id)
            .with_host(endpoint.host.clone())
            .with_port(endpoint.port)
            .with_rack(endpoint.rack.clone())
    };
    let mut response = FetchResponse::default()
        .with_responses(reported.chunk_by(|one, next| one.topic == next.topic).map(topic).collect())
        .with_node_endpoints(endpoints.iter().map(endpoint).collect());
    if version >= SESSION_SINCE {
        response.error_code = ResponseError::InvalidFetchSessionEpoch.code();
        response.session_id = 77;
    }
    let mut out = BytesMut::new();
    response.encode(&mut out, version).unwrap();
    out.to_vec()
}

proptest! {
    #[test]
    fn every_version_is_what_kafka_protocol_writes(
        drawn in prop::collection::vec(reported(), 0..5),
        racks in prop::collection::vec(prop::option::of("[a-z]{0,200}"), 0..3),
    ) {
        for version in 4..=18 {
            let mut reported = drawn.clone();
            if version < FLEXIBLE_SINCE {
                // No handler sets these fields in such versions, and kafka-protocol drops them.
                reported.iter_mut().for_each(|reported| (reported.diverging, reported.leader) = (None, None));
            }
            let endpoint = |(place, rack): (i32, &Option<String>)| Endpoint {
                id: BrokerId(place),
                host: StrBytes::from_static_str("broker.example"),
                port: 9092,
                rack: rack.clone().map(StrBytes::from_string),
            };
            let endpoints: Vec<_> = (1..).zip(&racks).map(endpoint).collect();
            prop_assert_eq!(by_hand(&reported, version, &endpoints), by_crate(&reported, version, &endpoints), "version {}", version);
        }
    }
}

#[test]
fn records_are_not_copied() {
    let reported = ReportedState {
        topic: 1,
        partition: 0,
        error: None,
        offsets: [1, 1, 0],
        aborted: None,
        diverging: None,
        leader: None,
        preferred: None,
        records: vec![vec![7; 100], vec![8; 50]],
    };
    let records = records_of(&reported, &MemoryDisk::new());
    let memory = match &records.slices[1] {
        RecordSlice::Memory(bytes) => bytes.as_ptr(),
        RecordSlice::File { .. } => unreachable!(),
    };
    let response = PartitionResult {
        topic: TopicKey::Id(id(1)),
        partition: 0,
        error: None,
        high_watermark: 1,
        last_stable_offset: 1,
        log_start_offset: 0,
        aborted: None,
        diverging_epoch: None,
        leader: None,
        preferred_replica: None,
        records,
    };
    let reply = Envelope { error: None, session_id: 0, partitions: &[&response], endpoints: &[] }.encode(17);
    assert!(matches!(&reply.parts[1], Part::File { position: 6, len: 100, .. }));
    assert!(matches!(&reply.parts[2], Part::Bytes(bytes) if bytes.as_ptr() == memory));
}

//! `mirror verify` finds the first batch that differs, and transfers only digests.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpListener},
    sync::{Arc, Once},
    thread,
};

use bytes::Bytes;
use harness::{
    BrokerOptions, Connection, frame,
    rig::Network,
    transactions::{batch, produce},
};
use kafka_protocol::{
    messages::{FetchRequest, FetchResponse, ResponseHeader},
    protocol::{Decodable, Encodable, HeaderVersion, Request},
};
use serde_json::{Value, json};
use tidemark_client::wire::mirror::{AlterMirror, AlterMirrorsRequest, MirrorAppendPartition, MirrorAppendRequest};

use super::{
    data_loss::COMPACTED,
    faults::core_behind,
    pair::{Pair, cli, verify, write},
};
use crate::program::BINARY;

fn record(offset: i64, number: i64) -> Bytes {
    batch(-1, -1, -1, &format!("record {number:03} {}", "x".repeat(20_000))).base_offset(offset).build().unwrap()
}

/// Writes records 0 to 39 to the edge, and a copy in which each offset has the record that `number_at` chooses.
fn forge(pair: &Pair, topic: &str, number_at: fn(i64) -> Option<i64>) {
    cli(&pair.edge, &format!("topic create {topic} -p 1")).success();
    let (mut edge, mut core) = (pair.edge.connect(), pair.core.connect());
    (0..40).for_each(|number| assert_eq!(produce(&mut edge, topic, record(0, number)), (0, number)));
    let claim = AlterMirror { topic: format!("copy.{topic}"), partitions: 1, ..AlterMirror::default() };
    let topic_id = core.ask(&AlterMirrorsRequest { topics: vec![claim], timeout_ms: 30_000 }, 0).topics[0].topic_id;
    let records = (0..40).filter_map(|offset| Some(record(offset, number_at(offset)?))).collect::<Vec<_>>().concat();
    let append = MirrorAppendPartition { topic_id, mirror_epoch: 1, records: records.into(), ..Default::default() };
    assert_eq!(core.ask(&MirrorAppendRequest { partitions: vec![append] }, 0).partitions[0].error_code, 0);
}

/// Changes one byte of a record in a segment file, without updating the batch's checksum.
fn damage(pair: &Pair, directory: &str, text: &[u8]) {
    use std::os::unix::fs::FileExt;
    let path = pair.core.data().join(directory).join("00000000000000000000.log");
    let position = std::fs::read(&path).unwrap().windows(text.len()).position(|window| window == text).unwrap();
    std::fs::File::options().write(true).open(path).unwrap().write_all_at(b"R", position as u64).unwrap();
}

#[test]
fn a_changed_byte_and_a_missing_or_swapped_batch_are_found_without_transferring_records() {
    let network = Network::start();
    let (core, front) = core_behind(&network);
    let pair = Pair { edge: BrokerOptions::new(BINARY).set("log.retention.ms", "-1").start(), core };
    forge(&pair, "changed", |offset| Some(if offset == 39 { 139 } else { offset }));
    forge(&pair, "damaged", Some);
    damage(&pair, "copy.damaged-0", b"record 017");
    forge(&pair, "equal", Some);
    forge(&pair, "missing", |offset| (offset != 23).then_some(offset));
    forge(&pair, "swapped", |offset| Some(if offset / 2 == 3 { offset ^ 1 } else { offset }));
    let output = verify(&pair.edge.kafka().to_string(), &front.address().to_string(), ".*");
    assert_eq!(output.code, Some(1), "{output:?}");
    let result: Value = serde_json::from_str(&output.out).unwrap();
    let found: Value =
        result["differences"].as_array().unwrap().iter().map(|one| json!([one["topic"], one["offset"]])).collect();
    assert_eq!(found, json!([["copy.changed", 39], ["copy.damaged", 17], ["copy.missing", 23], ["copy.swapped", 6]]));
    let carried = network.carried_bytes();
    assert!((1..100_000).contains(&carried), "{carried} bytes were transferred to compare 4 MB");
}

/// Changes the response to a fetch into that of a replaced leader, whose log ends at offset 0.
fn without_records(mut frame: Bytes, version: i16) -> Bytes {
    let (header_version, mut changed) = (FetchResponse::header_version(version), Vec::new());
    ResponseHeader::decode(&mut frame, header_version).unwrap().encode(&mut changed, header_version).unwrap();
    let mut response = FetchResponse::decode(&mut frame, version).unwrap();
    let partition = &mut response.responses[0].partitions[0];
    (partition.records, partition.high_watermark, partition.last_stable_offset) = (Some(Bytes::new()), 0, 0);
    response.encode(&mut changed, version).unwrap();
    changed.into()
}

/// Starts a proxy that withholds the records of the first fetch.
fn stale_at_first(broker: SocketAddr, first: Arc<Once>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let (mut broker, first, mut length) = (Connection::open(broker), first.clone(), [0; 4]);
            thread::spawn(move || -> Option<()> {
                loop {
                    client.read_exact(&mut length).ok()?;
                    let mut request = vec![0; u32::from_be_bytes(length) as usize];
                    client.read_exact(&mut request).ok()?;
                    let mut response = broker.exchange(&request).ok()??;
                    if request[..2] == FetchRequest::KEY.to_be_bytes() {
                        first.call_once(|| response = without_records(response.clone(), request[3].into()));
                    }
                    client.write_all(&frame(&response)).ok()?;
                }
            });
        }
    });
    address
}

#[test]
fn compacted_topics_that_differ_are_not_equal_when_replaced_leaders_answer() {
    let sides = ["a", "copy.a"].map(|topic| {
        let (network, first) = (Network::start(), Arc::new(Once::new()));
        let (broker, front) = core_behind(&network);
        cli(&broker, &format!("topic create {topic} -p 1 {COMPACTED}")).success();
        write(&broker, &[topic, "--key-separator", "="], [format!("key=only in {topic}")]).success();
        front.set_target(stale_at_first(broker.kafka(), first.clone()));
        (front.address().to_string(), first, (network, broker, front))
    });
    let output = verify(&sides[0].0, &sides[1].0, "a");
    assert!(sides.iter().all(|(_, first, _)| first.is_completed()), "{output:?}");
    assert!(output.code == Some(1) && output.out.contains("the latest record of a key differs"), "{output:?}");
}

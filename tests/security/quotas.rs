//! Each kind of quota, seen by a client that ignores `throttle_time_ms`. The tests assert only that pauses are long
//! enough, which holds on a slow machine too.

use std::{
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use harness::{Broker, Connection, encode_request, frame, transactions::latest, until};
use kafka_protocol::messages::*;
use tidemark_client::wire::{
    append::{ConditionalAppendRequest, IdempotentAppendRequest},
    mirror::MirrorAppendRequest,
};
use tidemark_record::BatchBuilder;

use super::{
    api_cases::{admin::new_topic, case::*, scenario},
    permissions::prepared_broker,
};
use crate::program;

const USER: (&str, Option<&str>) = ("user", Some("ANONYMOUS"));
const THROTTLING_QUOTA_EXCEEDED: i16 = 89;

fn broker() -> Broker {
    let broker = program::broker().start();
    assert_eq!(broker.connect().ask(&new_topic(TOPIC.1), 7).topics[0].error_code, 0);
    broker
}

/// Sets a quota, or removes it if `value` is `None`.
pub fn set_quota(admin: &mut Connection, (kind, name): (&str, Option<&str>), key: &str, value: Option<f64>) {
    let request = build(|request: &mut AlterClientQuotasRequest| {
        let entry = add(&mut request.entries);
        let (entity, change) = (add(&mut entry.entity), add(&mut entry.ops));
        (entity.entity_type, entity.entity_name) = (text(kind), name.map(text));
        (change.key, change.value, change.remove) = (text(key), value.unwrap_or_default(), value.is_none());
    });
    assert_eq!(admin.ask(&request, 1).entries[0].error_code, 0);
}

pub fn produce(value_len: usize) -> ProduceRequest {
    build(|request: &mut ProduceRequest| {
        (request.acks, request.timeout_ms) = (-1, 30_000);
        let (topic, mut batch) = (add(&mut request.topic_data), BatchBuilder::new());
        topic.name = text(TOPIC.1);
        batch.append_plain(1_700_000_000_000, None, Some(&vec![0; value_len]));
        add(&mut topic.partition_data).records = Some(batch.build().unwrap());
    })
}

pub fn fetch(offset: i64) -> FetchRequest {
    build(|request: &mut FetchRequest| {
        (request.min_bytes, request.max_wait_ms) = (1, 30_000);
        let topic = add(&mut request.topics);
        topic.topic = text(TOPIC.1);
        let partition = add(&mut topic.partitions);
        (partition.fetch_offset, partition.partition_max_bytes) = (offset, 1 << 20);
    })
}

fn fetched_len(response: &FetchResponse) -> usize {
    response.responses[0].partitions[0].records.as_ref().unwrap().len()
}

/// Asserts that a connection with a throttle time of minutes gets no response.
pub fn assert_muted(connection: &mut Connection) {
    connection.set_timeout(Duration::from_millis(200));
    let response = connection.exchange(&encode_request(&ApiVersionsRequest::default(), 0, 1));
    assert!(response.is_err(), "the connection must stay open and unread: {response:?}");
}

#[test]
fn a_producer_over_its_quota_gets_its_response_and_is_then_muted() {
    let mut broker = broker();
    let (mut admin, mut producer) = (broker.connect(), broker.connect());
    set_quota(&mut admin, ("client-id", Some("another")), "producer_byte_rate", Some(100.0));
    assert_eq!(producer.ask(&produce(50_000), 9).throttle_time_ms, 0);

    set_quota(&mut admin, USER, "producer_byte_rate", Some(100.0));
    let response = producer.ask(&produce(50_000), 9);
    assert_eq!(response.responses[0].partition_responses[0].base_offset, 1);
    assert!((400_000..495_000).contains(&response.throttle_time_ms), "{response:?}");
    assert_muted(&mut producer);
    assert!(broker.connect().ask(&produce(1), 3).throttle_time_ms > 0, "a user's connections share the quota");
    assert_eq!(admin.ask(&fetch(0), 12).throttle_time_ms, 0);

    assert!(broker.connect().ask(&ConditionalAppendRequest::default(), 0).throttle_time_ms > 0);
    assert!(broker.connect().ask(&IdempotentAppendRequest::default(), 0).throttle_time_ms > 0);
    let mut mirror = broker.connect();
    mirror.ask(&MirrorAppendRequest::default(), 0);
    assert_muted(&mut mirror);

    set_quota(&mut admin, USER, "producer_byte_rate", None);
    assert_eq!(admin.ask(&produce(50_000), 9).throttle_time_ms, 0);
    assert!(broker.terminate().success(), "muted connections must not hold up a shutdown");
}

#[test]
fn a_producer_without_acknowledgements_is_slowed_down_and_loses_nothing() {
    let broker = broker();
    let (mut admin, mut producer) = (broker.connect(), broker.connect());
    set_quota(&mut admin, ("client-id", None), "producer_byte_rate", Some(1000.0));
    let start = Instant::now();
    for value_len in [11_000, 1, 1] {
        producer.send(&frame(&encode_request(&produce(value_len).with_acks(0), 9, 1))).unwrap();
    }
    drop(producer);
    until("all records", || latest(&mut admin, TOPIC.1, false) == 3);
    assert!(start.elapsed() >= Duration::from_secs(1));
}

#[test]
fn a_fetch_is_cut_to_the_quota_and_a_large_batch_still_gets_through() {
    let broker = broker();
    let (mut admin, mut consumer) = (broker.connect(), broker.connect());
    for _ in 0..10 {
        admin.ask(&produce(300), 9);
    }
    set_quota(&mut admin, ("user", None), "consumer_byte_rate", Some(100.0));
    assert!((300..=1000).contains(&fetched_len(&consumer.ask(&fetch(0), 12))));

    consumer.send(&frame(&encode_request(&fetch(10), 12, 1))).unwrap();
    admin.ask(&produce(50_000), 9);
    let response = consumer.read_frame().unwrap().unwrap();
    let (response, _) = harness::connection::decode_response::<FetchRequest>(response, 12).unwrap();
    assert!(fetched_len(&response) > 50_000 && response.throttle_time_ms > 400_000);
    assert_muted(&mut consumer);

    let response = broker.connect().ask(&fetch(0), 12);
    assert!(response.responses.is_empty() && response.throttle_time_ms > 0, "{response:?}");
}

#[test]
fn request_time_is_reported_by_every_api_without_changing_its_result() {
    let [(free, free_id), (limited, limited_id)] = [prepared_broker(), prepared_broker()];
    set_quota(&mut limited.connect(), USER, "request_percentage", Some(1e-9));
    let cases = scenario::kafka_cases(free_id).into_iter().zip(scenario::kafka_cases(limited_id));
    // These clients have no permissions, so the brokers' state stays the same.
    for (host, (free_case, case)) in (Ipv4Addr::new(127, 1, 0, 1)..).zip(cases) {
        let mut reference = Connection::open_from(host, free.kafka());
        for version in case.versions.clone() {
            let response = case.send(&mut Connection::open_from(host, limited.kafka()), version);
            assert_eq!(error_codes(&response), error_codes(&free_case.send(&mut reference, version)), "{response}");
            if version >= 3.min(*case.versions.end()) && case.api != "ApiVersions" && case.api != "Produce" {
                assert!(!response.contains("throttle_time_ms: 0"), "v{version}: {response}");
            }
        }
    }
    let (mut client, start) = (limited.connect(), Instant::now());
    assert_eq!([(); 2].map(|()| client.ask(&produce(1), 9).throttle_time_ms), [1000; 2]);
    assert!(start.elapsed() >= Duration::from_secs(1));
}

#[test]
fn changes_of_topics_are_rejected_once_the_mutation_quota_is_used() {
    let broker = broker();
    set_quota(&mut broker.connect(), USER, "controller_mutation_rate", Some(0.001));
    let create = |request: CreateTopicsRequest, version| {
        let response = broker.connect().ask(&request, version);
        (response.topics[0].error_code, response.throttle_time_ms > 0)
    };
    assert_eq!(create(new_topic("bad name"), 7), (17, false));
    assert_eq!(create(new_topic("a").with_validate_only(true), 7), (0, false));
    assert_eq!(create(new_topic("a"), 7), (0, false), "failed and validated requests are free");
    assert_eq!(create(new_topic("b"), 7), (THROTTLING_QUOTA_EXCEEDED, true));

    let automatic =
        build(|request: &mut MetadataRequest| add(request.topics.get_or_insert_default()).name = Some(text("b")));
    broker.connect().ask(&automatic, 12);
    assert_eq!(create(new_topic("b"), 5), (0, true), "an older client is served and then throttled");

    let grow = build(|request: &mut CreatePartitionsRequest| {
        let topic = add(&mut request.topics);
        (topic.name, topic.count, topic.assignments) = (text("a"), 2, None);
    });
    assert_eq!(broker.connect().ask(&grow, 3).results[0].error_code, THROTTLING_QUOTA_EXCEEDED);
    let (mut client, delete) = (broker.connect(), DeleteTopicsRequest::default().with_topic_names(vec![text("a")]));
    assert_eq!(client.ask(&delete, 5).responses[0].error_code, THROTTLING_QUOTA_EXCEEDED);
    assert_muted(&mut client);
}

#[test]
fn an_address_that_connects_too_often_is_disconnected() {
    let broker = broker();
    set_quota(&mut broker.connect(), ("ip", Some("127.0.0.2")), "connection_creation_rate", Some(1.0));
    let served = |host: u8, count: usize| {
        let connections: Vec<_> =
            (0..count).map(|_| Connection::open_from(Ipv4Addr::new(127, 0, 0, host), broker.kafka())).collect();
        let request = encode_request(&ApiVersionsRequest::default(), 0, 1);
        connections.into_iter().filter_map(|mut connection| connection.exchange(&request).ok()?).count()
    };
    assert!((10..80).contains(&served(2, 80)));
    assert_eq!(served(3, 80), 80);
    until("the address may connect again", || served(2, 1) == 1);
}

#[test]
fn a_listener_delays_connections_above_its_own_rate() {
    let options = program::broker();
    let broker = options.set("listener.name.plaintext.max.connection.creation.rate", "2").start();
    let start = Instant::now();
    for _ in 0..22 {
        broker.connect().ask(&ApiVersionsRequest::default(), 0);
    }
    assert!(start.elapsed() >= Duration::from_secs(1));
}

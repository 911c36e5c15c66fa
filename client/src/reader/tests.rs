//! Readers and connections against a cluster in memory that fails on demand.

use std::time::Duration;

use bytes::Bytes;
use tidemark_record::BatchBuilder;

use super::*;
use crate::{Client, ClientConfig, ClientError, Isolation, ReadError, fake_broker::FakeCluster, fake_broker::TOPIC};

const NOW: Duration = Duration::ZERO;

fn filled(batches: i64) -> FakeCluster {
    let cluster = FakeCluster::new();
    for base in 0..batches {
        let mut builder = BatchBuilder::new().base_offset(base * 2);
        builder.append_plain(1000, None, Some(format!("{}", base * 2).as_bytes()));
        builder.append_plain(1000, None, Some(format!("{}", base * 2 + 1).as_bytes()));
        cluster.state().log.push(builder.build().unwrap());
        cluster.state().next_offset += 2;
    }
    cluster
}

async fn open(cluster: &FakeCluster, start: Start) -> Reader {
    let client = Client::connect(cluster.config()).await.unwrap();
    Reader::open(client, TOPIC, 0, start, ReaderConfig::default()).await.unwrap()
}

fn values(fetched: &Fetched) -> Vec<(i64, Bytes)> {
    fetched.records().map(Result::unwrap).map(|record| (record.offset, record.value.unwrap())).collect()
}

#[tokio::test]
async fn a_reader_continues_from_its_position_and_can_seek() {
    let cluster = filled(3);
    let mut reader = open(&cluster, Start::Offset(3)).await;
    let fetched = reader.fetch(NOW).await.unwrap();
    assert_eq!(values(&fetched), [(3, "3".into()), (4, "4".into()), (5, "5".into())]);
    assert_eq!((reader.position(), fetched.high_watermark, fetched.log_start_offset), (6, 6, 0));
    assert!(reader.fetch(NOW).await.unwrap().is_empty());
    reader.seek(Start::Earliest).await.unwrap();
    assert_eq!(values(&reader.fetch(NOW).await.unwrap()).len(), 6);
    assert_eq!(open(&cluster, Start::Latest).await.position(), 6);
    // All records are older, so the reader starts at the end.
    assert_eq!(open(&cluster, Start::Timestamp(5000)).await.position(), 6);
}

#[tokio::test(start_paused = true)]
async fn an_existing_offset_is_fetched_although_a_replaced_leader_lacks_it() {
    let cluster = filled(2);
    let mut config = cluster.config();
    config.retry.timeout = Duration::from_millis(100);
    let client = Client::connect(config).await.unwrap();
    for isolation in [Isolation::ReadUncommitted, Isolation::ReadCommitted] {
        let fetch = |offset| client.fetch_existing(TOPIC, 0, offset, 1024, isolation);
        cluster.state().stale_ends = [2, 0].into();
        assert_eq!(values(&fetch(2).await.unwrap()).len(), 2);
        assert!(fetch(4).await.unwrap().is_empty());
        assert!(matches!(fetch(5).await, Err(ReadError::OffsetOutOfRange { .. })));
        cluster.state().stale_ends = [2; 1000].into();
        assert!(fetch(2).await.unwrap_err().retryable());
    }
}

#[tokio::test]
async fn a_digest_fails_if_a_replaced_leader_lacks_a_part_of_the_range() {
    let cluster = filled(2);
    let client = Client::connect(cluster.config()).await.unwrap();
    let topic = client.topic(TOPIC).await.unwrap();
    cluster.state().stale_ends = [2, 2].into();
    assert!(client.digest_batches(&topic, 0, 0..4).await.unwrap_err().retryable());
    assert_eq!(client.digest_batches(&topic, 0, 0..4).await.unwrap().next_offset, 4);
}

#[tokio::test]
async fn an_offset_outside_the_log_is_reported_with_its_bounds() {
    let cluster = filled(3);
    cluster.state().log_start = 2;
    for outside in [0, 7] {
        let error = open(&cluster, Start::Offset(outside)).await.fetch(NOW).await.unwrap_err();
        let ReadError::OffsetOutOfRange { offset, earliest, latest, .. } = error else { panic!("{error}") };
        assert_eq!((offset, earliest, latest), (outside, 2, 6));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_waits_for_its_throttle_time() {
    let cluster = filled(1);
    let mut reader = open(&cluster, Start::Earliest).await;
    cluster.state().throttled_fetches = 3;
    let begun = tokio::time::Instant::now();
    assert_eq!(values(&reader.fetch(NOW).await.unwrap()).len(), 2);
    assert_eq!(begun.elapsed().as_secs(), 3);
}

#[tokio::test]
async fn a_reader_follows_the_leader() {
    let cluster = filled(1);
    let mut reader = open(&cluster, Start::Earliest).await;
    cluster.state().leader = 2;
    assert_eq!(values(&reader.fetch(NOW).await.unwrap()).len(), 2);
}

#[tokio::test]
async fn a_partition_that_was_added_can_be_read() {
    let cluster = filled(1);
    let client = Client::connect(cluster.config()).await.unwrap();
    assert_eq!(client.topic(TOPIC).await.unwrap().partitions.len(), 1);
    cluster.state().added_partitions = 1;
    Reader::open(client, TOPIC, 1, Start::Offset(0), ReaderConfig::default()).await.unwrap();
}

#[tokio::test]
async fn a_recreated_topic_is_detected() {
    let cluster = filled(2);
    cluster.state().topic_id = uuid::Uuid::from_u128(1);
    let mut reader = open(&cluster, Start::Offset(2)).await;
    // A leader that moved makes the client ask for the topic again.
    let replace = |id, leader| {
        let mut state = cluster.state();
        (state.topic_id, state.leader) = (uuid::Uuid::from_u128(id), leader);
    };
    replace(2, 2);
    for _ in 0..2 {
        let error = reader.fetch(NOW).await.unwrap_err();
        assert_eq!((error.kafka_error().unwrap().code, error.retryable(), reader.position()), (100, false, 2));
    }
    reader.seek(Start::Earliest).await.unwrap();
    assert_eq!(values(&reader.fetch(NOW).await.unwrap()).len(), 4);
    replace(3, 1);
    cluster.state().log_start = 4;
    assert_eq!(reader.fetch(NOW).await.unwrap_err().kafka_error().unwrap().code, 100);
}

#[tokio::test]
async fn an_unknown_topic_or_partition_is_reported_after_a_short_wait() {
    let cluster = filled(1);
    let client = Client::connect(cluster.config()).await.unwrap();
    for (topic, partition) in [("nowhere", 0), (TOPIC, 1), (TOPIC, -1)] {
        let error = client.fetch_once(topic, partition, 0, &FetchLimits::default()).await.unwrap_err();
        assert_eq!(error.kafka_error().unwrap().code, 3);
        assert!(!error.retryable());
        let opened = Reader::open(client.clone(), topic, partition, Start::Earliest, ReaderConfig::default()).await;
        assert_eq!(opened.unwrap_err().kafka_error().unwrap().code, 3);
    }
}

#[tokio::test]
async fn a_response_with_a_wrong_count_fails_only_one_fetch() {
    let cluster = filled(1);
    let mut reader = open(&cluster, Start::Earliest).await;
    let hostile = [&[0; 11][..], &[0xff, 0xff, 0xff, 0xff, 0x0f]].concat();
    cluster.state().hostile_body = Some(hostile.into());
    let error = reader.fetch(NOW).await.unwrap_err();
    assert!(matches!(error, ReadError::Client(ClientError::Malformed { api: "Fetch", .. })), "{error:?}");
    assert_eq!(values(&reader.fetch(NOW).await.unwrap()).len(), 2);
}

#[tokio::test]
async fn a_broker_that_knows_only_older_api_versions_is_understood() {
    for api_versions_max in 0..4 {
        let cluster = filled(1);
        cluster.state().api_versions_max = api_versions_max;
        assert_eq!(values(&open(&cluster, Start::Earliest).await.fetch(NOW).await.unwrap()).len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_error_is_reported_if_no_broker_responds() {
    let config = ClientConfig { bootstrap: vec!["nobody:1".to_owned()], ..FakeCluster::new().config() };
    let error = Client::connect(config).await.unwrap_err();
    assert!(matches!(&error, ClientError::Connect { address, .. } if address == "nobody:1"), "{error:?}");
}

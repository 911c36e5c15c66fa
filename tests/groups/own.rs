//! Tests the group consumer of Tidemark's client.

use std::time::Duration;

use harness::{Broker, until, wait::TIMEOUT};
use tidemark_client::{
    Client, ClientConfig, ConsumeError, Consumer, ConsumerConfig, KafkaError, OffsetReset, Producer, ProducerConfig,
    admin::NewTopic,
};

use super::{broker_with, consumer::write, raw::Group};

const GROUP: &str = "group";

async fn client(broker: &Broker) -> Client {
    let config = ClientConfig::new([broker.kafka().to_string()]);
    // So that the leader looks for new partitions often.
    Client::connect(ClientConfig { metadata_age_max: Duration::from_millis(100), ..config }).await.unwrap()
}

fn config() -> ConsumerConfig {
    ConsumerConfig {
        offset_reset: OffsetReset::Earliest,
        heartbeat_interval: Duration::from_millis(50),
        ..ConsumerConfig::new(GROUP)
    }
}

async fn join(broker: &Broker, config: ConsumerConfig) -> Consumer {
    Consumer::subscribe(client(broker).await, ["t"], config)
}

/// Polls until `records` records have arrived, and returns their partitions and offsets.
async fn read(consumer: &mut Consumer, records: usize) -> Vec<(i32, i64)> {
    let mut read = Vec::new();
    while read.len() < records {
        let fetched = consumer.poll(TIMEOUT).await.unwrap().expect("records within a minute");
        read.extend(fetched.records().map(|record| (fetched.partition, record.unwrap().offset)));
    }
    read.sort_unstable();
    read
}

fn await_empty(broker: &Broker) {
    until("the group is empty", || Group::of(broker, GROUP).state() == "Empty");
}

fn written(partitions: i32, records: i32) -> Broker {
    let broker = broker_with("t", partitions);
    write(&broker.kafka().to_string(), "t", (0..records).map(|n| n % partitions));
    broker
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poll_marks_the_previous_records_as_processed() {
    let broker = written(1, 5);
    let mut consumer = join(&broker, config()).await;
    assert_eq!(read(&mut consumer, 5).await.len(), 5);
    consumer.seek("t", 0, 2);
    consumer.close().await.unwrap();
    let mut next = join(&broker, config()).await;
    assert_eq!(read(&mut next, 3).await, [(0, 2), (0, 3), (0, 4)]);
    // Dropped, it leaves at once and commits nothing.
    drop(next);
    let by_hand = ConsumerConfig { commit_interval: None, ..config() };
    let mut next = join(&broker, by_hand.clone()).await;
    read(&mut next, 3).await;
    next.close().await.unwrap();
    let mut next = join(&broker, by_hand).await;
    read(&mut next, 3).await;
    next.commit().await.unwrap();
    assert_eq!(Group::of(&broker, GROUP).committed("t", 1), [5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_member_keeps_its_assignment_exclusively() {
    let broker = written(4, 4);
    let named = |name: &str| ConsumerConfig { instance_id: Some(name.to_owned()), ..config() };
    let mut one = join(&broker, named("one")).await;
    read(&mut one, 4).await;
    let mut two = join(&broker, named("two")).await;
    while two.assignment().count() != 2 {
        let polled = tokio::join!(one.poll(Duration::from_millis(50)), two.poll(Duration::from_millis(50)));
        assert!(polled.0.is_ok() && polled.1.is_ok(), "{polled:?}");
    }
    let had: Vec<_> = two.assignment().map(|(_, partition)| partition).collect();
    let generation = |broker: &Broker| Group::of(broker, GROUP).describe(5).members.len();
    two.close().await.unwrap();
    assert_eq!(generation(&broker), 2, "it has not left");
    let mut again = join(&broker, named("two")).await;
    while again.assignment().count() == 0 {
        again.poll(Duration::from_millis(50)).await.unwrap();
    }
    assert_eq!(again.assignment().map(|(_, partition)| partition).collect::<Vec<_>>(), had);
    // Another consumer with the same instance id fences the first.
    let mut other = join(&broker, named("two")).await;
    while other.assignment().count() == 0 {
        other.poll(Duration::from_millis(50)).await.unwrap();
    }
    let error = loop {
        if let Err(error) = again.poll(TIMEOUT).await {
            break error;
        }
    };
    assert_eq!(error.kafka_error().map(|error| error.code), Some(82), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_and_topics_that_come_later_are_read() {
    let broker = written(1, 1);
    let (client, bootstrap) = (client(&broker).await, broker.kafka().to_string());
    let mut consumer = Consumer::subscribe(client.clone(), ["t", "later"], config());
    read(&mut consumer, 1).await;
    client.admin().create_partitions("t", 2, false).await.unwrap();
    write(&bootstrap, "t", std::iter::once(1));
    assert_eq!(read(&mut consumer, 1).await, [(1, 0)]);
    client.admin().create_topics(&[NewTopic::new("later").partitions(3)], false).await.unwrap();
    write(&bootstrap, "later", std::iter::once(2));
    assert_eq!(read(&mut consumer, 1).await, [(2, 0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_consumer_loses_and_regains_its_partitions() {
    let broker = written(1, 3);
    let hasty = ConsumerConfig { poll_interval_max: Duration::from_millis(300), ..config() };
    let mut consumer = join(&broker, hasty).await;
    read(&mut consumer, 3).await;
    await_empty(&broker);
    let refused = consumer.commit().await.unwrap_err();
    assert_eq!(refused.kafka_error().map(|error| error.code), Some(KafkaError::UNKNOWN_MEMBER_ID), "{refused}");
    assert_eq!(read(&mut consumer, 3).await, [(0, 0), (0, 1), (0, 2)], "uncommitted records are delivered again");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_start_offset_is_reported_and_a_deleted_one_is_skipped() {
    let broker = written(1, 6);
    let nowhere = ConsumerConfig { offset_reset: OffsetReset::None, ..config() };
    let error = join(&broker, nowhere.clone()).await.poll(TIMEOUT).await.unwrap_err();
    assert!(matches!(&error, ConsumeError::NoOffset { partition: 0, .. }), "{error}");
    let admin = client(&broker).await.admin();
    await_empty(&broker);
    admin.set_group_offsets(GROUP, &[("t", 0, 1)]).await.unwrap().remove(0).2.unwrap();
    admin.delete_records(&[("t", 0, 4)]).await.remove(0).2.unwrap();
    assert_eq!(read(&mut join(&broker, config()).await, 2).await, [(0, 4), (0, 5)]);
    await_empty(&broker);
    admin.set_group_offsets(GROUP, &[("t", 0, 1)]).await.unwrap().remove(0).2.unwrap();
    let error = join(&broker, nowhere).await.poll(TIMEOUT).await.unwrap_err();
    assert_eq!(error.kafka_error().map(|error| error.code), Some(KafkaError::OFFSET_OUT_OF_RANGE), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_cannot_commit_offsets_of_revoked_partitions() {
    let broker = written(2, 2);
    let by_hand = ConsumerConfig { commit_interval: None, ..config() };
    let mut one = join(&broker, by_hand.clone()).await;
    let writing = ProducerConfig { transactional_id: Some("id".to_owned()), ..ProducerConfig::default() };
    let producer = Producer::new(client(&broker).await, writing);
    producer.begin().await.unwrap();
    read(&mut one, 2).await;
    let mut two = join(&broker, by_hand).await;
    while two.assignment().count() == 0 {
        let polled = tokio::join!(one.poll(Duration::from_millis(50)), two.poll(Duration::from_millis(50)));
        assert!(polled.0.is_ok() && polled.1.is_ok(), "{polled:?}");
    }
    let refused = producer.send_offsets(&mut one).await.unwrap_err();
    assert_eq!(refused.kafka_error().map(|error| error.code), Some(KafkaError::ILLEGAL_GENERATION), "{refused}");
    assert_eq!(producer.commit().await, Err(refused));
    producer.abort().await.unwrap();
    one.rewind().await.unwrap();
    producer.begin().await.unwrap();
    read(&mut one, 1).await;
    producer.send_offsets(&mut one).await.unwrap();
    producer.commit().await.unwrap();
}

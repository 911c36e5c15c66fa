//! Compaction on a single broker.

use harness::{BrokerOptions, block_on, eventually, until, wait::TIMEOUT};
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
};
use tidemark_client::{Client, Producer, ProducerConfig, ProducerRecord};

use super::keyed::{KeyedTopic, create};
use crate::program;

fn broker() -> BrokerOptions {
    program::broker().set("log.cleaner.backoff.ms", "50").http()
}

#[test]
fn the_last_value_of_each_key_stays_and_tombstones_go_in_time() {
    let broker = broker().start();
    let address = broker.kafka();
    let mut kept = KeyedTopic::new("kept");
    create(address, kept.topic, 1, &[("delete.retention.ms", "600000")]);
    let mut gone = KeyedTopic::new("gone");
    create(address, gone.topic, 1, &[("delete.retention.ms", "0")]);
    let mut plain = KeyedTopic::new("plain");
    create(address, plain.topic, 1, &[("cleanup.policy", "delete")]);
    for keyed in [&mut kept, &mut gone, &mut plain] {
        (0..16).for_each(|_| keyed.write(&[address], 100));
    }
    for keyed in [&kept, &gone] {
        until("the sealed part shrinks", || keyed.bytes(broker.data()) < 1_300_000);
    }
    assert!(plain.bytes(broker.data()) > 2_500_000);
    let (records, tombstones) = kept.check(address);
    assert!(records < 1400 && tombstones > 20, "{records} records, {tombstones} tombstones");
    // Tombstones in sealed segments expire even without further writes. Those in the active segment stay.
    let of_active = eventually("tombstones go", TIMEOUT, || {
        let (_, tombstones) = gone.check(address);
        let first = first_tombstone(&broker.kafka().to_string(), gone.topic)?;
        (first >= gone.written as i64 - 1100).then_some(tombstones)
    });
    assert!(of_active > 0, "the active segment is not touched");
    assert_eq!(plain.check(address).0, plain.written);
    let page = broker.metrics();
    for name in ["compaction_read_bytes", "compaction_written_bytes", "compaction_milliseconds", "compactions"] {
        let line = page.lines().find(|line| line.starts_with(&format!("tidemark_{name}_total ")));
        let total = line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        assert!(total.is_some_and(|total| total > 0), "{name}: {line:?}");
    }
    let broker = broker.restart();
    for keyed in [&mut kept, &mut gone] {
        keyed.check(broker.kafka());
        (0..8).for_each(|_| keyed.write(&[broker.kafka()], 100));
        keyed.check(broker.kafka());
    }
}

/// Offset of the first tombstone that librdkafka reads from the start; the end, if there is none.
fn first_tombstone(address: &str, topic: &str) -> Option<i64> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("group.id", "unused").set("enable.auto.commit", "false");
    config.set("check.crcs", "true").set("auto.offset.reset", "error").set("enable.partition.eof", "true");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut from = TopicPartitionList::new();
    from.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&from).unwrap();
    loop {
        match consumer.poll(TIMEOUT)? {
            Ok(message) if message.payload().is_none() => return Some(message.offset()),
            Ok(_) => {}
            Err(rdkafka::error::KafkaError::PartitionEOF(_)) => {
                let (_, end) = consumer.fetch_watermarks(topic, 0, TIMEOUT).unwrap();
                return Some(end);
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn a_record_without_a_key_is_refused() {
    let broker = broker().start();
    create(broker.kafka(), "keyed", 1, &[]);
    let refused = block_on(async {
        let client = Client::connect(tidemark_client::ClientConfig::new([broker.kafka().to_string()])).await.unwrap();
        let producer = Producer::new(client, ProducerConfig::default());
        producer.send(ProducerRecord::new("keyed").partition(0).value("of no key")).await.unwrap_err()
    });
    assert!(refused.to_string().contains("87") || refused.to_string().contains("INVALID_RECORD"), "{refused}");
}

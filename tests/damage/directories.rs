//! Partition directories with the longest possible names, and one that is missing at startup.

use std::{fs, path::Path, time::Duration};

use harness::{Broker, block_on, eventually};
use tidemark_client::{Producer, ProducerConfig, ProducerRecord, Start, admin::NewTopic};

use super::{
    broker,
    records::{TOPIC, check_all, client, read, write},
};

fn create(broker: &Broker, topic: &str) {
    let topics = [NewTopic::new(topic).partitions(2)];
    for (_, created) in block_on(async { client(broker).await.admin().create_topics(&topics, false).await }).unwrap() {
        created.unwrap();
    }
}

fn delete(broker: &Broker, topic: &str) {
    for (_, deleted) in block_on(async { client(broker).await.admin().delete_topics(&[topic]).await }).unwrap() {
        deleted.unwrap();
    }
}

/// Writes records to a topic, each awaited.
fn fill(broker: &Broker, topic: &str, count: usize) {
    block_on(async {
        let producer = Producer::new(client(broker).await, ProducerConfig::default());
        for _ in 0..count {
            producer.send(ProducerRecord::new(topic).value("x".repeat(500))).await.unwrap();
        }
    });
}

/// Directories of this topic, also those that have got another name.
fn directories(data: &Path, topic: &str) -> Vec<String> {
    let names = fs::read_dir(data).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with(&topic[..topic.len().min(200)])).collect()
}

/// A topic name may have 249 characters. From 214 on, a long deletion suffix would exceed the limit for file names.
#[test]
fn a_topic_with_a_long_name_is_deleted_at_once_and_can_be_recreated() {
    let topics = [213, 214, 249].map(|len| char::from(b'a' + (len % 26) as u8).to_string().repeat(len));
    let mut running = broker().start();
    for _ in 0..3 {
        for topic in &topics {
            create(&running, topic);
            fill(&running, topic, 5);
            delete(&running, topic);
            eventually("the files are deleted", Duration::from_secs(30), || {
                directories(running.data(), topic).is_empty().then_some(())
            });
        }
        write(&running, 0, 0);
        running = running.restart();
    }
    create(&running, &topics[2]);
    let running = running.restart();
    assert_eq!(directories(running.data(), &topics[2]).len(), 2);
    assert!(!running.printed().contains("ERROR"), "{}", running.printed());
}

#[test]
fn a_partition_that_is_mounted_late_has_all_its_records() {
    let mut first = broker().start();
    write(&first, 0, 10);
    // From then on a start needs the directory.
    assert!(first.terminate().success());
    let mut first = broker().data(first.data()).start();
    write(&first, 10, 20);
    first.kill();
    let (place, elsewhere) = (first.data().join(format!("{TOPIC}-0")), first.data().join("elsewhere"));
    fs::rename(&place, &elsewhere).unwrap();
    for _ in 0..2 {
        let mut without = broker().data(first.data()).start();
        assert!(read(&without, Start::Offset(0)).is_err());
        fill(&without, "others", 20);
        assert!(without.printed().contains("log cannot be served"), "{}", without.printed());
        assert!(without.terminate().success());
    }
    fs::rename(&elsewhere, &place).unwrap();
    let last = broker().data(first.data()).start();
    check_all(&last, 20);
    write(&last, 20, 25);
    check_all(&last, 25);
}

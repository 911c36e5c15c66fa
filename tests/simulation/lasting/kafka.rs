//! The clients that speak Kafka's protocol, with Tidemark's client and its default settings.

use std::time::Duration;

use kafka_protocol::messages::{
    ListOffsetsRequest, TopicName,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
};
use tidemark_client::{
    Client, Event, Producer, ProducerConfig, ProducerRecord, TopicReader, TopicReaderConfig, connection::Connection,
};
use tokio::time::{sleep, timeout};

use super::ledger::{Flow, Ledger, TOPIC};
use crate::{
    errands::client_config,
    network::{KAFKA_PORT, address_of},
};

async fn client(ledger: &Ledger, broker: i32) -> Client {
    Client::connect(client_config(broker, &ledger.random)).await.unwrap()
}

/// Writes to a topic at one broker, and reads a topic at another.
pub async fn stream(ledger: &Ledger, flow: Flow, from: (i32, &str), to: (i32, &str)) {
    let producer = Producer::new(client(ledger, from.0).await, ProducerConfig::default());
    let writing = ledger.repeat(flow, async |partition| {
        let record = ProducerRecord::new(from.1).partition(partition).value(ledger.message(flow));
        let offset = producer.send(record).await.unwrap().offset;
        if let (Flow::Kafka, Some(offset)) = (flow, offset) {
            ledger.ends.borrow_mut().insert(partition, offset + 1);
        }
    });
    let reading = async {
        let client = client(ledger, to.0).await;
        while client.topic(to.1).await.is_err() {}
        let config = TopicReaderConfig { follows: true, ..TopicReaderConfig::default() };
        let mut reader = TopicReader::open(client, to.1, config).await.unwrap();
        while let Some(Event::Record(_, record)) = reader.next().await.unwrap() {
            ledger.receive(flow, &record.value.unwrap());
        }
    };
    tokio::join!(writing, reading);
}

pub async fn commit(ledger: &Ledger) {
    let admin = client(ledger, ledger.home).await.admin();
    let commit = async |partition| {
        // A change whose connection was lost is not repeated by the client.
        let group = format!("group-{partition}");
        while !admin.set_group_offsets(&group, &[(TOPIC, 0, 0)]).await.is_ok_and(|all| all[0].2.is_ok()) {}
    };
    ledger.repeat(Flow::Commit, commit).await;
}

pub async fn transact(ledger: &Ledger) {
    let config = ProducerConfig { transactional_id: Some("writer".to_owned()), ..ProducerConfig::default() };
    let producer = Producer::new(client(ledger, ledger.home).await, config);
    let transact = async |partition| {
        producer.begin().await.unwrap();
        producer.send(ProducerRecord::new(TOPIC).partition(partition).value("")).await.unwrap();
        producer.commit().await.unwrap();
    };
    ledger.repeat(Flow::Transaction, transact).await;
}

/// Asks a broker for the ends of all partitions. An end that it names must include every write that was acknowledged before.
pub async fn distrust(ledger: &Ledger, broker: i32) {
    let latest = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(-1);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(TOPIC.into()))
        .with_partitions((0..ledger.partitions).map(latest).collect());
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let config = client_config(broker, &ledger.random);
    loop {
        sleep(Duration::from_millis(500)).await;
        let Ok(connection) = Connection::connect(&address_of(broker, KAFKA_PORT), &config).await else { continue };
        loop {
            let ends = ledger.ends.borrow().clone();
            let asked = timeout(Duration::from_secs(1), connection.call(|_| request.clone()));
            let Ok(Ok(response)) = asked.await else { break };
            for one in response.topics[0].partitions.iter().filter(|one| one.error_code == 0) {
                assert!(
                    Some(&one.offset) >= ends.get(&one.partition_index),
                    "broker {broker} names an old end: {one:?}"
                );
            }
            sleep(Duration::from_millis(200)).await;
        }
    }
}

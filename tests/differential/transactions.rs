//! Runs the transactions of Tidemark's producer against Apache Kafka, including failures.

use std::{path::Path, time::Duration};

use harness::Apache;
use tidemark_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, FetchLimits, Isolation, KafkaError, OffsetReset, ProduceError,
    Producer, ProducerConfig, ProducerRecord, Reader, ReaderConfig, Start, admin::NewTopic,
};

const WAIT: Duration = Duration::from_secs(60);

async fn topics(kafka: &Apache) -> Client {
    let client = Client::connect(ClientConfig::new([kafka.kafka().to_string()])).await.unwrap();
    let wanted = ["in", "out"].map(|name| NewTopic::new(name).partitions(2).config("max.message.bytes", "1000"));
    for (_, created) in client.admin().create_topics(&wanted, false).await.unwrap() {
        created.unwrap();
    }
    client
}

fn producer(client: &Client) -> Producer {
    let config = ProducerConfig { transactional_id: Some("billing".to_owned()), ..ProducerConfig::default() };
    Producer::new(client.clone(), config)
}

fn record(partition: i32, value: &str) -> ProducerRecord {
    ProducerRecord::new("out").partition(partition).value(value.to_owned())
}

async fn committed(client: &Client, partition: i32) -> Vec<String> {
    let limits = FetchLimits { isolation: Isolation::ReadCommitted, ..FetchLimits::default() };
    let config = ReaderConfig { limits };
    let mut reader = Reader::open(client.clone(), "out", partition, Start::Earliest, config).await.unwrap();
    let mut values = Vec::new();
    loop {
        let fetched = reader.fetch(Duration::from_millis(100)).await.unwrap();
        if fetched.is_empty() {
            return values;
        }
        let text = |bytes: Option<bytes::Bytes>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
        values.extend(fetched.records().map(|record| text(record.unwrap().value)));
    }
}

fn code(error: &ProduceError) -> Option<i16> {
    error.kafka_error().map(|error| error.code)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_seen_whole_or_not_at_all() {
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[]);
    let client = topics(&kafka).await;
    let first = producer(&client);
    assert!(first.send(record(0, "alone")).await.is_err(), "it writes in transactions only");
    first.begin().await.unwrap();
    assert!(first.begin().await.is_err(), "one at a time");
    first.send(record(0, "a")).await.unwrap();
    first.send(record(1, "b")).await.unwrap();
    assert_eq!((committed(&client, 0).await.len(), committed(&client, 1).await.len()), (0, 0));
    first.commit().await.unwrap();
    first.begin().await.unwrap();
    first.send(record(0, "taken back")).await.unwrap();
    let unsent = first.queue(record(1, "taken back")).await.unwrap();
    first.abort().await.unwrap();
    // The record may already have been in flight.
    let _ = unsent.await;
    // A record that is refused: nothing of the transaction is there.
    first.begin().await.unwrap();
    first.send(record(0, "lost")).await.unwrap();
    assert_eq!(code(&first.send(record(1, &"x".repeat(5000))).await.unwrap_err()), Some(KafkaError::MESSAGE_TOO_LARGE));
    assert_eq!(code(&first.commit().await.unwrap_err()), Some(KafkaError::MESSAGE_TOO_LARGE));
    first.abort().await.unwrap();
    first.begin().await.unwrap();
    first.commit().await.unwrap();
    first.begin().await.unwrap();
    first.send(record(0, "c")).await.unwrap();
    // A second producer with the same id aborts the open transaction.
    let second = producer(&client);
    second.begin().await.unwrap();
    second.send(record(0, "d")).await.unwrap();
    let fenced = first.commit().await.unwrap_err();
    assert!(matches!(code(&fenced), Some(47 | 90)), "{fenced}");
    second.commit().await.unwrap();
    assert_eq!(
        (committed(&client, 0).await, committed(&client, 1).await),
        (vec!["a".into(), "d".into()], vec!["b".into()])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_and_output_are_committed_together() {
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[]);
    let client = topics(&kafka).await;
    let input = Producer::new(client.clone(), ProducerConfig::default());
    for value in ["1", "2", "3"] {
        input.send(ProducerRecord::new("in").key("k").value(value)).await.unwrap();
    }
    let config =
        ConsumerConfig { offset_reset: OffsetReset::Earliest, commit_interval: None, ..ConsumerConfig::new("copy") };
    let mut consumer = Consumer::subscribe(client.clone(), ["in"], config);
    let producer = producer(&client);
    for round in ["aborted", "committed"] {
        let mut copied = 0;
        producer.begin().await.unwrap();
        while copied < 3 {
            let fetched = consumer.poll(WAIT).await.unwrap().expect("records");
            for read in fetched.records() {
                let value = String::from_utf8(read.unwrap().value.unwrap().to_vec()).unwrap();
                producer.send(record(0, &format!("{round} {value}"))).await.unwrap();
                copied += 1;
            }
        }
        producer.send_offsets(&mut consumer).await.unwrap();
        if round == "aborted" {
            producer.abort().await.unwrap();
            assert_eq!(client.admin().group_offsets("copy").await.unwrap(), []);
            consumer.rewind().await.unwrap();
        } else {
            producer.commit().await.unwrap();
        }
    }
    assert_eq!(committed(&client, 0).await, ["committed 1", "committed 2", "committed 3"]);
    let offsets = client.admin().group_offsets("copy").await.unwrap();
    assert_eq!(offsets.iter().map(|one| one.offset).sum::<i64>(), 3, "{offsets:?}");
    consumer.close().await.unwrap();
}

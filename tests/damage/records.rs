//! Records through our own client: numbered when written, checked when read.

use std::time::Duration;

use harness::{
    Broker, block_on,
    requests::{fetch_request, from},
};
use tidemark_client::{
    Client, ClientConfig, ProduceError, Producer, ProducerConfig, ProducerRecord, ReadError, Reader, ReaderConfig,
    RetryConfig, Start,
};

/// The topic of these tests. It is created automatically with one partition.
pub const TOPIC: &str = "readings";

/// Connects a client that reports errors quickly.
pub async fn client(broker: &Broker) -> Client {
    // The client retries storage errors, but those in these tests are permanent.
    let retry = RetryConfig { timeout: Duration::from_secs(5), ..RetryConfig::default() };
    let config = ClientConfig::new([broker.kafka().to_string()]);
    Client::connect(ClientConfig { retry, ..config }).await.unwrap()
}

fn value(number: i64) -> String {
    format!("reading {number} {}", "x".repeat(400))
}

/// Writes records `from..to`, each awaited; their timestamps are their numbers in seconds.
pub fn write(broker: &Broker, from: i64, to: i64) {
    block_on(async {
        let producer = Producer::new(client(broker).await, ProducerConfig::default());
        for number in from..to {
            let mut record = ProducerRecord::new(TOPIC).value(value(number));
            record.timestamp_ms = Some(number * 1000);
            let position = producer.send(record).await.unwrap();
            assert_eq!(position.offset, Some(number));
        }
    });
}

/// Writes one record and returns the result.
pub fn write_once(broker: &Broker) -> Result<(), ProduceError> {
    block_on(async {
        let config = ProducerConfig { delivery_timeout: Duration::from_secs(2), ..ProducerConfig::default() };
        let producer = Producer::new(client(broker).await, config);
        producer.send(ProducerRecord::new(TOPIC).value("one more")).await.map(drop)
    })
}

/// Reads from an offset until nothing more comes; each record must be the one that was written there.
pub fn read(broker: &Broker, start: Start) -> Result<Vec<i64>, ReadError> {
    block_on(async {
        let mut reader = Reader::open(client(broker).await, TOPIC, 0, start, ReaderConfig::default()).await?;
        let mut offsets = Vec::new();
        loop {
            let fetched = reader.fetch(Duration::from_millis(200)).await?;
            if fetched.is_empty() {
                return Ok(offsets);
            }
            for record in fetched.into_records()? {
                assert_eq!(record.value.as_deref(), Some(value(record.offset).as_bytes()), "offset {}", record.offset);
                assert_eq!(record.timestamp_ms, record.offset * 1000);
                offsets.push(record.offset);
            }
        }
    })
}

/// The error that a fetch from an offset is answered with.
pub fn fetch_error(broker: &Broker, offset: i64, version: i16) -> i16 {
    let request = fetch_request(TOPIC, vec![from(offset)]).with_session_epoch(if version < 7 { 0 } else { -1 });
    broker.connect().ask(&request, version).responses[0].partitions[0].error_code
}

/// Checks that the records `0..count` can be read by offset and by time.
pub fn check_all(broker: &Broker, count: i64) {
    assert_eq!(read(broker, Start::Earliest).unwrap(), (0..count).collect::<Vec<_>>());
    let middle = count / 2;
    assert_eq!(read(broker, Start::Timestamp(middle * 1000)).unwrap(), (middle..count).collect::<Vec<_>>());
}

//! A pure Rust client for any Kafka-compatible cluster: producer, topic reader, group consumer and admin.
//!
//! ```no_run
//! use tidemark_client::{
//!     Client, ClientConfig, Event, Producer, ProducerConfig, ProducerRecord, TopicReader, TopicReaderConfig,
//! };
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(ClientConfig::new(["127.0.0.1:9092"])).await?;
//!
//! let producer = Producer::new(client.clone(), ProducerConfig::default());
//! let position = producer.send(ProducerRecord::new("sensors").key("roof").value(r#"{"t":21.5}"#)).await?;
//! println!("stored at {:?} of partition {}", position.offset, position.partition);
//!
//! let mut reader = TopicReader::open(client, "sensors", TopicReaderConfig::default()).await?;
//! while let Some(event) = reader.next().await? {
//!     match event {
//!         Event::Record(partition, record) => println!("{partition} {} {:?}", record.offset, record.value),
//!         Event::Missed(missed) => eprintln!("{missed}"),
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A [`TopicReader`] reads a range of a topic without a group, and a [`BatchReader`] reads stored batches. A
//! [`Consumer`] shares partitions with the other members of its group, which may use any Kafka client, and starts at
//! the committed offsets. Each of them returns every record, or reports it as [`Missed`].
//!
//! ```no_run
//! # use std::time::Duration;
//! # use tidemark_client::{Client, Consumer, ConsumerConfig, OffsetReset};
//! # async fn run(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! let config = ConsumerConfig { offset_reset: OffsetReset::Earliest, ..ConsumerConfig::new("billing") };
//! let mut consumer = Consumer::subscribe(client, ["sensors"], config);
//! while let Some(fetched) = consumer.poll(Duration::from_secs(10)).await? {
//!     for record in fetched.records() {
//!         println!("{} of partition {}: {:?}", record?.offset, fetched.partition, fetched.high_watermark);
//!     }
//!     // The next poll marks these records as processed. `commit` commits them immediately.
//! }
//! consumer.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A [`ShareConsumer`] takes single records from a share group, which is a work queue on a topic. See [`queue`].
//!
//! A producer with a [`transactional_id`](ProducerConfig::transactional_id) writes in transactions with
//! [`Producer::begin`], [`Producer::send_offsets`], [`Producer::commit`] and [`Producer::abort`].
//!
//! Any request can return a [`ClientError`]. [`ProduceError`], [`ReadError`] and [`ConsumeError`] extend it. Errors
//! name the topic and partition, report whether a retry can help (`retryable`), and carry the broker's code
//! (`kafka_error`).
//!
//! The client runs one task per connection, producer and consumer. While it is idle, only consumer heartbeats use a
//! timer.

#[doc(hidden)]
pub mod address;
pub mod admin;
mod append;
mod client;
pub mod cluster;
mod compacted_table;
mod config;
pub mod connection;
mod connector;
mod consumer;
mod coordinator;
pub mod error;
#[cfg(test)]
mod fake_broker;
mod hidden_bytes;
mod isolation;
mod kafka_error;
mod mirror_link;
mod producer;
pub mod queue;
mod reader;
mod record;
mod retry;
mod security;
mod stream;
mod tasks;
pub mod timestamp;
mod turns;

pub use admin::Admin;
pub use append::{ConditionalAppend, IdempotentWriter, StampedRecord};
pub use client::Client;
#[doc(hidden)]
pub use compacted_table::RowMap;
pub use compacted_table::{CompactedTable, RowChanges, RowObserver, Rows};
pub use config::ClientConfig;
pub use connection::Traffic;
pub use connector::Connector;
pub use consumer::{Consumer, ConsumerConfig, ConsumerEvent, OffsetReset};
pub use error::{ClientError, ConsumeError, ProduceError, ReadError};
pub use isolation::Isolation;
pub use kafka_error::KafkaError;
pub use mirror_link::{MirrorAppendPartition, MirrorAppendedPartition, MirrorLink};
pub use producer::{
    Acks, BatchOutcome, BatchProducer, Delivery, PartitionBatches, Producer, ProducerConfig, ProducerRecord,
    RecordPosition, partition_by_key,
};
pub use queue::{ShareConsumer, ShareConsumerConfig};
pub use reader::{
    Batch, BatchEvent, BatchReader, Bound, Cursor, Event, FetchLimits, Fetched, InvalidCursor, LogBounds, MissCause,
    Missed, Next, Order, Position, Reader, ReaderConfig, STREAMED_BATCH_BYTES_MAX, Start, Stored, StoredLimits,
    StoredPlace, TopicReader, TopicReaderConfig,
};
#[doc(hidden)]
pub use reader::{Damage, FetchedRecords, LentRecord, RawRecord, Visitor};
pub use record::{Header, Record};
pub use retry::RetryConfig;
pub use security::{HttpEndpoint, Login, Security, SettingError, TlsOptions};
pub use stream::Stream;
pub use tidemark_record::Compression;
pub use tidemark_system::{Environment, Random};
pub use tidemark_wire as wire;

//! A transactional consume-and-produce loop, implemented with librdkafka and with Tidemark's client. `copying` has the
//! tests.

use std::{net::SocketAddr, time::Duration};

use harness::wait::TIMEOUT;
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _, ConsumerGroupMetadata},
    producer::{BaseRecord, DefaultProducerContext, Producer as _, ThreadedProducer},
};
use tidemark_client::{Client, Consumer, ConsumerConfig, OffsetReset, Producer, ProducerConfig, ProducerRecord};
use tokio::runtime::Runtime;

pub const GROUP: &str = "copying";
pub const FROM: &str = "from";
pub const TO: &str = "to";

/// Partition 0 of [`FROM`] is copied to partition 0 of [`TO`].
pub trait Copier {
    /// Begins a transaction, and writes the next records again in it, each with a mark in front.
    fn copy(&mut self, mark: &str, records: usize);

    /// Adds the consumed offsets to the transaction.
    fn send_offsets(&mut self) -> Result<(), String>;

    fn commit(&mut self) -> Result<(), String>;

    /// Aborts the transaction and rewinds the consumer.
    fn abort(&mut self);

    /// Leaves the group without ending an open transaction.
    fn leave(self: Box<Self>);
}

/// Starts a copier with a transactional id and a maximum poll interval.
pub type Start = fn(SocketAddr, &str, Duration) -> Box<dyn Copier>;

/// Both implementations.
pub const ALL: [Start; 2] = [
    |broker, id, idle_max| Box::new(Librdkafka::start(broker, id, idle_max)),
    |broker, id, idle_max| Box::new(OwnClient::start(broker, id, idle_max)),
];

struct Librdkafka {
    consumer: BaseConsumer,
    producer: ThreadedProducer<DefaultProducerContext>,
    read: Option<(TopicPartitionList, ConsumerGroupMetadata)>,
}

impl Librdkafka {
    fn start(broker: SocketAddr, id: &str, idle_max: Duration) -> Self {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", broker.to_string()).set("reconnect.backoff.max.ms", "100");
        let mut reading = config.clone();
        reading.set("group.id", GROUP).set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
        reading.set("max.poll.interval.ms", idle_max.as_millis().to_string()).set("heartbeat.interval.ms", "100");
        reading.set("session.timeout.ms", idle_max.as_millis().min(10_000).to_string()).set("fetch.wait.max.ms", "100");
        let consumer: BaseConsumer = reading.create().expect("a consumer");
        consumer.subscribe(&[FROM]).expect("a subscription");
        let producer: ThreadedProducer<_> = config.set("transactional.id", id).set("linger.ms", "0").create().unwrap();
        producer.init_transactions(TIMEOUT).expect("the transactional id");
        Self { consumer, producer, read: None }
    }
}

impl Copier for Librdkafka {
    fn copy(&mut self, mark: &str, records: usize) {
        self.producer.begin_transaction().expect("a transaction");
        let mut copied = 0;
        while copied < records {
            // Ignore errors, since the consumer may have to rejoin.
            let Some(Ok(message)) = self.consumer.poll(Duration::from_millis(50)) else { continue };
            let value = format!("{mark}{}", String::from_utf8_lossy(message.payload().unwrap()));
            self.producer
                .send(BaseRecord::<(), str>::to(TO).partition(0).payload(&value))
                .expect("the queue has space");
            let mut next = TopicPartitionList::new();
            next.add_partition_offset(FROM, 0, Offset::Offset(message.offset() + 1)).unwrap();
            self.read = Some((next, self.consumer.group_metadata().expect("a member")));
            copied += 1;
        }
    }

    fn send_offsets(&mut self) -> Result<(), String> {
        let (next, group) = self.read.as_ref().expect("records were read");
        self.producer.send_offsets_to_transaction(next, group, TIMEOUT).map_err(|error| error.to_string())
    }

    fn commit(&mut self) -> Result<(), String> {
        self.producer.commit_transaction(TIMEOUT).map_err(|error| error.to_string())
    }

    fn abort(&mut self) {
        self.producer.abort_transaction(TIMEOUT).expect("the transaction is aborted");
        let mut partition = TopicPartitionList::new();
        partition.add_partition(FROM, 0);
        let committed = self.consumer.committed_offsets(partition, TIMEOUT).expect("the committed offsets");
        let next = match committed.elements()[0].offset() {
            Offset::Invalid => Offset::Beginning,
            next => next,
        };
        // If the partition was lost, the consumer restarts from this offset anyway.
        let _ = self.consumer.seek(FROM, 0, next, TIMEOUT);
    }

    fn leave(self: Box<Self>) {}
}

struct OwnClient {
    consumer: Consumer,
    producer: Producer,
    runtime: Runtime,
}

impl OwnClient {
    fn start(broker: SocketAddr, id: &str, idle_max: Duration) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let config = tidemark_client::ClientConfig::new([broker.to_string()]);
        let client = runtime.block_on(Client::connect(config)).expect("a client");
        let reading = ConsumerConfig {
            offset_reset: OffsetReset::Earliest,
            commit_interval: None,
            heartbeat_interval: Duration::from_millis(100),
            poll_interval_max: idle_max,
            ..ConsumerConfig::new(GROUP)
        };
        let writing = ProducerConfig { transactional_id: Some(id.to_owned()), ..ProducerConfig::default() };
        let inside = runtime.enter();
        let (consumer, producer) =
            (Consumer::subscribe(client.clone(), [FROM], reading), Producer::new(client, writing));
        drop(inside);
        runtime.block_on(producer.begin()).expect("the transactional id");
        runtime.block_on(producer.abort()).expect("nothing is open");
        Self { consumer, producer, runtime }
    }
}

impl Copier for OwnClient {
    fn copy(&mut self, mark: &str, records: usize) {
        let Self { consumer, producer, runtime } = self;
        runtime.block_on(async {
            producer.begin().await.expect("a transaction");
            let mut copied = 0;
            while copied < records {
                let fetched = consumer.poll(TIMEOUT).await.unwrap().expect("records within a minute");
                for record in fetched.records() {
                    let value = format!("{mark}{}", String::from_utf8_lossy(&record.unwrap().value.unwrap()));
                    producer
                        .send(ProducerRecord::new(TO).partition(0).value(value))
                        .await
                        .expect("the record is written");
                    copied += 1;
                }
            }
        });
    }

    fn send_offsets(&mut self) -> Result<(), String> {
        let sent = self.producer.send_offsets(&mut self.consumer);
        self.runtime.block_on(sent).map_err(|error| error.to_string())
    }

    fn commit(&mut self) -> Result<(), String> {
        self.runtime.block_on(self.producer.commit()).map_err(|error| error.to_string())
    }

    fn abort(&mut self) {
        self.runtime.block_on(self.producer.abort()).expect("the transaction is aborted");
        self.runtime.block_on(self.consumer.rewind()).expect("the consumer seeks back");
    }

    fn leave(self: Box<Self>) {
        self.runtime.block_on(self.consumer.close()).expect("it leaves");
    }
}

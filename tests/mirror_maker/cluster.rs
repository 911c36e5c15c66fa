//! Blocking access to one cluster through the client library.

use std::{ops::Range, sync::LazyLock, time::Duration};

use harness::{eventually, wait::TIMEOUT};
use tidemark_client::{
    Admin, Client, ClientConfig, Compression, FetchLimits, Fetched, Isolation, Producer, ProducerConfig,
    ProducerRecord, Record,
    admin::{ConfigChange, ConfigOp, ConfigResource, ConfigSource, NewTopic, OffsetSpec},
};
use tokio::runtime::Runtime;

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    RUNTIME.block_on(future)
}

/// Waits until a condition holds.
pub fn until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, TIMEOUT * 2, || {
        let holds = condition();
        if !holds {
            // Each attempt sends several requests or starts a process.
            std::thread::sleep(Duration::from_millis(100));
        }
        holds.then_some(())
    });
}

/// A record whose key and value are its number.
pub fn numbered(topic: &str, partition: i32, number: i64) -> ProducerRecord {
    ProducerRecord::new(topic).partition(partition).key(number.to_string()).value(number.to_string()).header("h", "1")
}

pub fn number_of(record: &Record) -> i64 {
    str::from_utf8(record.key.as_ref().unwrap()).unwrap().parse().unwrap()
}

pub fn send(producer: &Producer, records: impl IntoIterator<Item = ProducerRecord>) {
    block_on(async {
        let mut deliveries = Vec::new();
        for record in records {
            deliveries.push(producer.queue(record).await.unwrap());
        }
        for delivery in deliveries {
            delivery.await.unwrap();
        }
    });
}

#[derive(Clone)]
pub struct Cluster {
    pub address: String,
    pub client: Client,
    pub admin: Admin,
}

impl Cluster {
    pub fn at(address: std::net::SocketAddr) -> Self {
        Self::connect(ClientConfig::new([address.to_string()]))
    }

    pub fn connect(config: ClientConfig) -> Self {
        let address = config.bootstrap.join(",");
        let client = block_on(Client::connect(config)).unwrap();
        Self { address, admin: client.admin(), client }
    }

    pub fn create(&self, topic: &str, partitions: i32, settings: &[(&str, &str)]) {
        let new = NewTopic::new(topic).partitions(partitions);
        let new = settings.iter().fold(new, |new, (name, value)| new.config(*name, *value));
        block_on(self.admin.create_topics(&[new], false)).unwrap().remove(0).1.unwrap();
        until("the topic is listed", || self.partitions(topic) == partitions);
    }

    pub fn delete(&self, topic: &str) {
        block_on(self.admin.delete_topics(&[topic])).unwrap().remove(0).1.unwrap();
    }

    pub fn topics(&self) -> Vec<String> {
        block_on(self.admin.list_topics()).unwrap().into_iter().map(|topic| topic.name).collect()
    }

    /// Returns 0 for a topic that does not exist.
    pub fn partitions(&self, topic: &str) -> i32 {
        block_on(self.admin.describe_topics(&[topic]))
            .unwrap()
            .remove(0)
            .1
            .map_or(0, |topic| topic.partitions.len() as i32)
    }

    /// Returns a value that is set on the topic itself.
    pub fn setting(&self, topic: &str, name: &str) -> Option<String> {
        let resource = [ConfigResource::Topic(topic.to_owned())];
        let entries = block_on(self.admin.describe_configs(&resource)).unwrap().remove(0).1.ok()?;
        entries.into_iter().find(|entry| entry.name == name && entry.source == ConfigSource::Topic)?.value
    }

    pub fn set(&self, topic: &str, name: &str, value: Option<&str>) {
        let op = value.map_or(ConfigOp::Delete, |value| ConfigOp::Set(value.to_owned()));
        let (resource, change) = (ConfigResource::Topic(topic.to_owned()), ConfigChange { name: name.to_owned(), op });
        block_on(self.admin.alter_configs(&resource, &[change], false)).unwrap();
    }

    pub fn producer(&self, config: ProducerConfig) -> Producer {
        block_on(async { Producer::new(self.client.clone(), config) })
    }

    pub fn send(&self, records: impl IntoIterator<Item = ProducerRecord>) {
        send(&self.producer(ProducerConfig::default()), records);
    }

    pub fn write(&self, topic: &str, partition: i32, numbers: Range<i64>) {
        let producer = self.producer(ProducerConfig { compression: Compression::Lz4, ..ProducerConfig::default() });
        send(&producer, numbers.map(|number| numbered(topic, partition, number)));
    }

    /// Fetches the committed batches of a partition. Returns `None` if it cannot be read at the moment.
    pub fn fetch(&self, topic: &str, partition: i32) -> Option<Vec<Fetched>> {
        let limits =
            FetchLimits { isolation: Isolation::ReadCommitted, wait_max: Duration::ZERO, ..FetchLimits::default() };
        block_on(async {
            let mut offset = self.client.list_offset(topic, partition, OffsetSpec::Earliest).await.ok()?.offset?;
            let mut all = Vec::new();
            loop {
                let fetched = self.client.fetch_once(topic, partition, offset, &limits).await.ok()?;
                if fetched.is_empty() {
                    return Some(all);
                }
                offset = fetched.next_offset;
                all.push(fetched);
            }
        })
    }

    pub fn records(&self, topic: &str, partition: i32) -> Vec<Record> {
        self.fetch(topic, partition).into_iter().flatten().flat_map(|fetched| fetched.into_records().unwrap()).collect()
    }

    /// Waits until a partition has at least as many records as expected, and checks that it has exactly these.
    pub fn await_numbers(&self, topic: &str, partition: i32, expected: impl IntoIterator<Item = i64>) -> Vec<Record> {
        let (expected, mut records): (Vec<i64>, _) = (expected.into_iter().collect(), Vec::new());
        until(&format!("{topic}-{partition} has {} records", expected.len()), || {
            records = self.records(topic, partition);
            records.len() >= expected.len()
        });
        let numbers: Vec<i64> = records.iter().map(number_of).collect();
        let difference = (0..numbers.len()).find(|index| numbers.get(*index) != expected.get(*index));
        assert_eq!(
            difference.map(|index| (index, numbers[index])),
            None,
            "{topic}-{partition} has an unexpected record"
        );
        records
    }

    pub fn commit(&self, group: &str, topic: &str, partition: i32, offset: i64) {
        block_on(self.admin.set_group_offsets(group, &[(topic, partition, offset)])).unwrap().remove(0).2.unwrap();
    }

    pub fn committed(&self, group: &str, topic: &str, partition: i32) -> Option<i64> {
        let offsets = block_on(self.admin.group_offsets(group)).unwrap();
        offsets.into_iter().find(|one| one.topic == topic && one.partition == partition).map(|one| one.offset)
    }

    pub fn delete_records(&self, topic: &str, below: i64) {
        block_on(self.admin.delete_records(&[(topic, 0, below)])).remove(0).2.unwrap();
    }
}

//! Writes keyed records, tracks their expected final values, and inspects their files.

use std::{collections::BTreeMap, net::SocketAddr, path::Path, time::Duration};

use harness::{
    block_on,
    files::{files, segment_bytes},
};
use tidemark_client::{
    Client, ClientConfig, Compression, Producer, ProducerConfig, ProducerRecord, Reader, ReaderConfig, Start,
    admin::NewTopic,
};
use tidemark_system::Random;

/// Records of one [`KeyedTopic::write`], about a quarter of a megabyte.
pub const ROUND: usize = 250;

/// What was written to partition 0 of a topic: each key's last value.
pub struct KeyedTopic {
    pub topic: &'static str,
    pub state: BTreeMap<String, Option<String>>,
    pub written: usize,
}

async fn client(addresses: &[SocketAddr]) -> Client {
    Client::connect(ClientConfig::new(addresses.iter().map(ToString::to_string))).await.unwrap()
}

/// Makes a compacted topic of small segments, compacted as soon as anything is dirty.
pub fn create(address: SocketAddr, topic: &str, replicas: i16, configs: &[(&str, &str)]) {
    let usual = [("cleanup.policy", "compact"), ("segment.bytes", "1048576"), ("min.cleanable.dirty.ratio", "0.01")];
    block_on(async {
        let new = NewTopic::new(topic).partitions(1).replication_factor(replicas);
        let new = usual.iter().chain(configs).fold(new, |new, (key, value)| new.config(*key, *value));
        for (name, created) in client(&[address]).await.admin().create_topics(&[new], false).await.unwrap() {
            created.unwrap_or_else(|error| panic!("{name}: {error}"));
        }
    });
}

/// Generates text that compresses poorly.
fn noise(seed: u64) -> String {
    let random = Random::seeded(seed);
    (0..1300).map(|_| char::from(b'0' + random.below(64) as u8)).collect()
}

impl KeyedTopic {
    pub fn new(topic: &'static str) -> Self {
        Self { topic, state: BTreeMap::new(), written: 0 }
    }

    /// Writes records for `keys` keys with `acks=all`. A fifth of them are tombstones.
    pub fn write(&mut self, addresses: &[SocketAddr], keys: usize) {
        block_on(async {
            let codec = Compression::ALL[self.written / ROUND % Compression::ALL.len()];
            let config = ProducerConfig { compression: codec, batch_bytes: 20_000, ..ProducerConfig::default() };
            let producer = Producer::new(client(addresses).await, config);
            let mut deliveries = Vec::new();
            for _ in 0..ROUND {
                let number = self.written;
                self.written += 1;
                let key = format!("key {}", number * 7 % keys);
                let noise = noise(number as u64);
                let value = (!number.is_multiple_of(5)).then(|| format!("{number} {noise}"));
                let record = ProducerRecord::new(self.topic).partition(0).key(key.clone());
                let record = ProducerRecord { value: value.clone().map(Into::into), ..record };
                deliveries.push(producer.queue(record).await.unwrap());
                self.state.insert(key, value);
            }
            producer.flush().await;
            for delivery in deliveries {
                delivery.await.unwrap();
            }
            producer.close().await;
        });
    }

    /// Reads the whole partition and checks the final values. Returns the numbers of records and tombstones.
    pub fn check(&self, address: SocketAddr) -> (usize, usize) {
        let (mut state, mut records, mut tombstones) = (BTreeMap::new(), 0, 0);
        block_on(async {
            let client = client(&[address]).await;
            let open = |start| Reader::open(client.clone(), self.topic, 0, start, ReaderConfig::default());
            let end = open(Start::Latest).await.unwrap().position();
            assert_eq!(end, self.written as i64, "offsets never change");
            let mut reader = open(Start::Earliest).await.unwrap();
            assert_eq!(reader.position(), 0, "the log start offset never changes");
            while reader.position() < end {
                for record in reader.fetch(Duration::from_secs(1)).await.unwrap().into_records().unwrap() {
                    records += 1;
                    tombstones += usize::from(record.value.is_none());
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                    state.insert(text(&record.key.unwrap()), record.value.map(|value| text(&value)));
                }
            }
        });
        let alive = |state: &BTreeMap<String, Option<String>>| -> BTreeMap<String, String> {
            state.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect()
        };
        assert!(alive(&state) == alive(&self.state), "{}: the last values differ", self.topic);
        (records, tombstones)
    }

    /// The partition's directory of a broker.
    fn dir(&self, data: &Path) -> std::path::PathBuf {
        data.join(format!("{}-0", self.topic))
    }

    /// Bytes of all its segments.
    pub fn bytes(&self, data: &Path) -> u64 {
        segment_bytes(&self.dir(data))
    }

    /// Whether a compaction pass is running.
    pub fn is_being_compacted(&self, data: &Path) -> bool {
        !files(&self.dir(data), ".cleaned").is_empty()
    }
}

//! The bucket of a tiered run. It delays and fails requests, loses answers, carries out writes late, and has outages.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::FutureExt;
use harness::requests::{lookup_request, metadata_request};
use tidemark_client::wire::{slice::Slice, tiering::ExportSlicesRequest};
use tidemark_store::{ErrorKind, Listing, MemoryStore, Reply, SharedStore, Store, StoreError};
use tidemark_system::{Environment, Mutex, Random};
use tokio::time::sleep;

use crate::{
    client::Client,
    plan::{Key, one_of},
    threads,
};

pub static BUCKET: OnceLock<Arc<Bucket>> = OnceLock::new();

#[derive(Debug)]
pub struct Bucket {
    objects: Arc<MemoryStore>,
    random: Random,
    delay_ms_max: u64,
    fails_one_in: u64,
    outage_until: Mutex<Duration>,
    /// The writes that have failed for their callers, and take effect during a later request.
    late: Mutex<Vec<(String, Bytes)>>,
    /// The objects that brokers have deleted.
    deleted: Mutex<BTreeSet<String>>,
    pub is_healed: AtomicBool,
}

fn unavailable() -> StoreError {
    StoreError::new(ErrorKind::Unavailable, "the simulated store does not answer")
}

impl Bucket {
    pub fn new(random: Random) -> Arc<Self> {
        Self::failing(random, &[10, 50, 1000])
    }

    /// Returns a bucket in which a recovery point has a fair chance.
    pub fn failing_rarely(random: Random) -> Arc<Self> {
        Self::failing(random, &[100, 1000])
    }

    fn failing(random: Random, one_in: &[u64]) -> Arc<Self> {
        Arc::new(Self {
            // Every object looks old, so that nothing but Raft protects it from a sweep.
            objects: Arc::new(MemoryStore::new(Environment::new(|| 0, random.clone()))),
            delay_ms_max: one_of(&random, &[5, 50, 300]),
            fails_one_in: one_of(&random, one_in),
            outage_until: Mutex::default(),
            late: Mutex::default(),
            deleted: Mutex::default(),
            is_healed: AtomicBool::new(false),
            random,
        })
    }

    pub fn without_faults(&self) -> SharedStore {
        self.objects.clone()
    }

    pub fn lose(&self, name: &str) {
        self.objects.delete(name).now_or_never().unwrap().unwrap();
    }

    pub fn assert_never_deleted(&self, slices: &BTreeSet<String>) {
        let deleted = Vec::from_iter(slices.intersection(&self.deleted.lock()).cloned());
        assert!(deleted.is_empty(), "a broker has deleted a committed slice: {deleted:?}");
    }

    /// Lets a request or its answer travel.
    async fn travel(&self) -> Result<(), StoreError> {
        let is_healed = self.is_healed.load(SeqCst);
        sleep(Duration::from_millis(self.random.between(1, if is_healed { 2 } else { self.delay_ms_max }))).await;
        let late = self.late.lock().pop_if(|_| self.random.one_in(20));
        if let Some((name, body)) = late {
            self.objects.put(&name, body).await?;
        }
        if self.random.one_in(50 * self.fails_one_in) {
            *self.outage_until.lock() = threads::now() + Duration::from_millis(self.random.between(500, 8000));
        }
        let fails = threads::now() < *self.outage_until.lock() || self.random.one_in(self.fails_one_in);
        if fails && !is_healed { Err(unavailable()) } else { Ok(()) }
    }

    fn send<'a, T: Send + 'a>(&'a self, request: Reply<'a, T>) -> Reply<'a, T> {
        Box::pin(async move {
            self.travel().await?;
            let answer = request.await;
            self.travel().await.and(answer)
        })
    }
}

impl Store for Bucket {
    fn url(&self) -> String {
        self.objects.url()
    }

    fn put<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        if !self.is_healed.load(SeqCst) && self.random.one_in(self.fails_one_in) {
            self.late.lock().push((name.to_owned(), body));
            return self.send(Box::pin(async { Err(unavailable()) }));
        }
        self.send(self.objects.put(name, body))
    }

    fn create<'a>(&'a self, name: &'a str, body: Bytes) -> Reply<'a, ()> {
        self.send(self.objects.create(name, body))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Reply<'a, Bytes> {
        self.send(self.objects.get(name, range))
    }

    fn list<'a>(&'a self, folder: &'a str) -> Reply<'a, Listing> {
        self.send(self.objects.list(folder))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        self.deleted.lock().insert(name.to_owned());
        self.send(self.objects.delete(name))
    }
}

impl Client {
    /// Waits until the slices have all records and the leader's disk has none, and the bucket equals the manifest.
    pub async fn check_bucket(mut self, key: Key, bucket: &Bucket) {
        while self.compare_manifest(key, bucket).await.is_none() {
            self.apps.pause(500).await;
            self.look_up(key).await;
        }
    }

    async fn compare_manifest(&mut self, key: Key, bucket: &Bucket) -> Option<()> {
        let topic_id = self.ask_leader(key, &metadata_request(key.topic), 12).await?.topics.first()?.topic_id;
        let request = ExportSlicesRequest { topic_id, partition: key.partition, from_offset: 0 };
        let exported = self.ask_leader(key, &request, 0).await.filter(|response| response.error_code == 0)?;
        let objects = bucket.objects.objects();
        let mut bounds = [-2, -4, -1];
        for bound in &mut bounds {
            let response = self.ask_leader(key, &lookup_request(key.topic, *bound), 8).await?;
            *bound = Some(&response.topics[0].partitions[0]).filter(|found| found.error_code == 0)?.offset;
        }
        let ([start, local_start, end], mut slices) = (bounds, Slice::decode_all(&exported.rows).unwrap());
        slices.retain(|slice| slice.end > start);
        let is_consecutive = slices.windows(2).all(|pair| pair[0].end == pair[1].start);
        assert!(
            is_consecutive && slices.first().is_none_or(|first| first.start <= start),
            "the slices of {key} have a gap or overlap"
        );
        let named: BTreeSet<_> = slices.iter().map(|slice| slice.name(topic_id, key.partition)).collect();
        assert!(named.iter().all(|name| objects.contains_key(name)), "the store has lost a committed slice of {key}");
        bucket.assert_never_deleted(&named);
        // A jump of a clock can put off the deletion of the slices below the log start offset.
        let is_orphan = |name: &&String| {
            let slice =
                name.split_once(&format!("/{topic_id}/{}/", key.partition)).and_then(|(_, name)| Slice::named(0, name));
            slice.is_some_and(|slice| slice.end > start) && !named.contains(*name)
        };
        let (orphans, tiered_end) =
            (objects.keys().filter(is_orphan).count(), slices.last().map_or(start, |last| last.end));
        tracing::info!(%key, start, local_start, tiered_end, end, orphans, "ENDING: comparing the bucket");
        (orphans == 0 && tiered_end == end && local_start == end).then_some(())
    }
}

//! Tests the module through `TxnCoordinator`, on partitions with a real journal and a simulated disk. Markers are only
//! collected in a list.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_system::Mutex;
use tokio::{sync::watch, time::timeout};
use uuid::Uuid;

use super::*;
use crate::{
    fixtures::partitions_config,
    metadata::{Image, MetadataRecord, first_replicas},
    os::{clock::Clock, disk::sim::SimDisk, random::Random},
    partition::Partitions,
    raft::{ReplicaKind, Storage, StorageConfig},
};

mod damaged;
mod lifecycle;
mod model;

const DIR: &str = "/data/broker";
const TOPIC_ID: Uuid = Uuid::from_u128(60);
const PARTITIONS: i32 = 3;
const NOW: i64 = 1_800_000_000_000;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Other brokers, as the coordinator sees them.
#[derive(Debug, Default)]
struct World {
    next_id: AtomicI64,
    /// Makes all marker writes fail.
    is_unresponsive: AtomicBool,
    /// The broker's metadata lacks all topics until it has asked the controller this often.
    stale_for: AtomicI64,
    markers: Mutex<Vec<(Marker, TopicPartitions)>>,
}

impl TxnServices for World {
    fn new_producer_id(&self) -> BoxFuture<'_, Result<i64, TxnError>> {
        std::future::ready(Ok(self.next_id.fetch_add(1, Ordering::Relaxed))).boxed()
    }

    fn await_current_metadata(&self) -> BoxFuture<'_, bool> {
        std::future::ready(self.stale_for.fetch_sub(1, Ordering::Relaxed) <= 1).boxed()
    }

    fn write_marker(
        &self,
        marker: Marker,
        mut partitions: TopicPartitions,
    ) -> BoxFuture<'_, Result<PendingMarkers, CoordinatorFenced>> {
        let mut left = PendingMarkers::default();
        if self.is_unresponsive.load(Ordering::Relaxed) {
            left.unwritten = partitions;
        } else if self.stale_for.load(Ordering::Relaxed) > 0 {
            left.unknown = partitions;
        } else {
            left.unknown.extend(partitions.remove_entry("deleted"));
            self.markers.lock().push((marker, partitions));
        }
        std::future::ready(Ok(left)).boxed()
    }
}

/// A broker's partitions and its coordinator.
struct Fixture {
    disk: SimDisk,
    clock: Clock,
    partitions: Arc<Partitions>,
    coordinator: Arc<TxnCoordinator>,
    image: Image,
    world: Arc<World>,
    stop: watch::Sender<bool>,
}

impl Fixture {
    async fn new(config: TxnConfig) -> Self {
        let disk = crate::fixtures::fresh();
        let mut image = Image::default();
        image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC_ID, name: TRANSACTIONS_TOPIC.to_owned() });
        for partition in 0..PARTITIONS {
            let replicas = first_replicas(&[1]);
            image.apply(&MetadataRecord::CreatePartition { topic_id: TOPIC_ID, partition, replicas });
        }
        Self::open(disk, &Image::default(), image, config, Arc::default()).await
    }

    /// Opens a broker whose metadata was `known` when it stopped.
    async fn open(disk: SimDisk, known: &Image, image: Image, txn_config: TxnConfig, world: Arc<World>) -> Self {
        let (clock, random) = (Clock::manual(NOW), Random::seeded(1));
        let config = StorageConfig { reserve_bytes: 0, ..StorageConfig::new(DIR.into(), 1) };
        let storage = Storage::open(Arc::new(disk.clone()), &config, &random).unwrap();
        let config = partitions_config(1, 1000);
        let partitions = Arc::new(Partitions::new(config, storage, clock.clone(), ReplicaKind::Solo).unwrap());
        partitions.start(known, &|_| false).unwrap();
        partitions.apply(known, &image);
        let coordinator = TxnCoordinator::new(txn_config, partitions.clone(), clock.clone());
        let stop = watch::Sender::new(false);
        coordinator.start(world.clone(), stop.subscribe());
        coordinator.follow(&image);
        coordinator.set_version(TransactionVersion::EPOCH_BUMP);
        let fixture = Self { disk, clock, partitions, coordinator, image, world, stop };
        fixture.until(|| fixture.coordinator.list(&TransactionFilter::default()).is_ok() && fixture.is_led()).await;
        fixture
    }

    fn is_led(&self) -> bool {
        let query = |id| self.coordinator.describe(id).err();
        ["a", "b", "c"]
            .into_iter()
            .all(|id| !matches!(query(id), Some(TxnError::NotCoordinator | TxnError::CoordinatorLoadInProgress)))
    }

    async fn until(&self, is_so: impl Fn() -> bool) {
        crate::fixtures::until("the condition holds", is_so).await;
    }

    async fn after_power_cut(&self) -> Self {
        let config = self.coordinator.config().clone();
        Self::open(self.disk.power_cut(3), &self.image, self.image.clone(), config, self.world.clone()).await
    }

    async fn init(&self, id: &str, former: Option<ProducerIdentity>) -> Result<ProducerIdentity, TxnError> {
        let request = InitProducerId { transactional_id: id.to_owned(), timeout_ms: 1000, former };
        timeout(TIMEOUT, self.coordinator.init_producer_id(&request)).await.expect("an answer")
    }

    /// Initialises a producer, retrying while the previous transaction completes.
    async fn take(&self, id: &str) -> ProducerIdentity {
        loop {
            match self.init(id, None).await {
                Err(TxnError::ConcurrentTransactions) => tokio::time::sleep(Duration::from_millis(5)).await,
                taken => return taken.unwrap(),
            }
        }
    }

    async fn add(&self, id: &str, producer: ProducerIdentity, topic: &str) -> Result<(), TxnError> {
        timeout(TIMEOUT, self.coordinator.add_partitions(&adding(id, producer, topic))).await.expect("an answer")
    }

    async fn end(&self, id: &str, producer: ProducerIdentity, commit: bool) -> Result<ProducerIdentity, TxnError> {
        let version = TransactionVersion::EPOCH_BUMP;
        let request = EndTransaction { transactional_id: id.to_owned(), producer, commit, version };
        timeout(TIMEOUT, self.coordinator.end_transaction(&request)).await.expect("an answer")
    }

    fn state(&self, id: &str) -> Option<TransactionState> {
        self.coordinator.describe(id).ok().map(|described| described.state)
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

fn adding(id: &str, producer: ProducerIdentity, topic: &str) -> AddPartitions {
    let partitions = TopicPartitions::from([(topic.to_owned(), [0, 1].into())]);
    AddPartitions { transactional_id: id.to_owned(), producer, partitions, version: TransactionVersion::EPOCH_BUMP }
}

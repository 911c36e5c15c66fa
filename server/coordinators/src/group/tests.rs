//! Tests the module through `GroupCoordinator`, on partitions with a real journal and a simulated disk.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_record::BatchBuilder;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use uuid::Uuid;

use super::*;
use crate::{
    fixtures::partitions_config,
    metadata::{Image, MetadataRecord, first_replicas},
    os::{
        clock::Clock,
        disk::{Disk, sim::SimDisk},
        random::Random,
    },
    partition::{AppendOptions, Partitions},
    raft::{ReplicaKind, Storage, StorageConfig},
};

mod large_groups;
mod lifecycle;
mod planted;
mod recovery;
mod size;

const DIR: &str = "/data/broker";
const OFFSETS_ID: Uuid = Uuid::from_u128(50);
const TOPIC_ID: Uuid = Uuid::from_u128(51);
const PARTITIONS: i32 = 3;
const NOW: i64 = 1_800_000_000_000;
/// A timeout that is long enough even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A broker's partitions and its coordinator.
struct Fixture {
    disk: SimDisk,
    clock: Clock,
    partitions: Arc<Partitions>,
    coordinator: Arc<GroupCoordinator>,
    image: Image,
    stop: watch::Sender<bool>,
    storage: Arc<Storage>,
}

fn quick() -> GroupConfig {
    GroupConfig { initial_rebalance_delay_ms: 0, session_timeout_min_ms: 1, ..GroupConfig::default() }
}

impl Fixture {
    /// Creates the offsets topic and a topic `t`.
    async fn new(config: GroupConfig) -> Self {
        let disk = crate::fixtures::fresh();
        let (key, max) = ("max.message.bytes".to_owned(), config.batch_bytes_max.to_string());
        let mut fixture = Self::open(disk, Image::default(), config);
        fixture.create(OFFSETS_ID, OFFSETS_TOPIC, PARTITIONS);
        fixture.apply(&[MetadataRecord::TopicConfig { topic_id: OFFSETS_ID, key, value: Some(max) }]);
        fixture.create(TOPIC_ID, "t", 1);
        fixture.loaded().await;
        fixture
    }

    fn open(disk: SimDisk, image: Image, group_config: GroupConfig) -> Self {
        let (clock, random) = (Clock::manual(NOW), Random::seeded(1));
        let config = StorageConfig { reserve_bytes: 0, ..StorageConfig::new(DIR.into(), 1) };
        let storage = Storage::open(Arc::new(disk.clone()), &config, &random).unwrap();
        let config = partitions_config(1, 1000);
        let partitions = Partitions::new(config, storage.clone(), clock.clone(), ReplicaKind::Solo).unwrap();
        partitions.start(&image, &|_| false).unwrap();
        let (partitions, stop) = (Arc::new(partitions), watch::Sender::new(false));
        let coordinator = GroupCoordinator::new(group_config, partitions.clone(), clock.clone(), random);
        coordinator.start(stop.subscribe());
        coordinator.follow(&Image::default(), &image);
        Self { disk, clock, partitions, coordinator, image, stop, storage }
    }

    fn apply(&mut self, records: &[MetadataRecord]) {
        let mut new = self.image.clone();
        records.iter().for_each(|record| new.apply(record));
        self.partitions.apply(&self.image, &new);
        self.coordinator.follow(&self.image, &new);
        self.image = new;
    }

    fn create(&mut self, topic_id: Uuid, name: &str, partitions: i32) {
        let topic = MetadataRecord::CreateTopic { topic_id, name: name.to_owned() };
        let replicas = first_replicas(&[1]);
        let partition = |partition| MetadataRecord::CreatePartition { topic_id, partition, replicas: replicas.clone() };
        let records: Vec<_> = std::iter::once(topic).chain((0..partitions).map(partition)).collect();
        self.apply(&records);
    }

    /// Waits until all shards are active.
    async fn loaded(&self) {
        let names = ["a", "b", "c"];
        assert_eq!(names.map(|name| self.coordinator.partition_for(name).unwrap()), [1, 2, 0], "one of each");
        for name in names {
            self.until(|| {
                self.coordinator.describe(name) == Err(GroupError::GroupIdNotFound)
                    || self.coordinator.describe(name).is_ok()
            })
            .await;
        }
    }

    async fn until(&self, is_so: impl Fn() -> bool) {
        crate::fixtures::until("the condition holds", is_so).await;
    }

    /// Restarts the broker after a power cut.
    async fn after_power_cut(&self, config: GroupConfig) -> Self {
        let fixture = Self::open(self.disk.power_cut(3), self.image.clone(), config);
        fixture.loaded().await;
        fixture
    }

    async fn join(&self, group: &str, member_id: &str) -> Result<JoinResponse, JoinError> {
        timeout(TIMEOUT, self.coordinator.join(join(group, member_id))).await.expect("an answer")
    }

    async fn sync(
        &self,
        group: &str,
        joined: &JoinResponse,
        assignments: &[(&str, &'static str)],
    ) -> Result<SyncResponse, GroupError> {
        let assigned = |(id, text): &(&str, &'static str)| ((*id).to_owned(), Bytes::from_static(text.as_bytes()));
        let request = SyncGroup {
            group_id: group.to_owned(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            group_instance_id: None,
            protocol_type: None,
            protocol_name: None,
            assignments: assignments.iter().map(assigned).collect(),
        };
        timeout(TIMEOUT, self.coordinator.sync(request)).await.expect("an answer")
    }

    /// A stable group of one member.
    async fn stable(&self, group: &str) -> JoinResponse {
        let joined = self.join(group, "").await.unwrap();
        let synced = self.sync(group, &joined, &[(&joined.member_id, "all")]).await.unwrap();
        assert_eq!(synced.assignment, "all");
        joined
    }

    fn heartbeat(&self, group: &str, joined: &JoinResponse) -> Result<(), GroupError> {
        self.coordinator.heartbeat(&Heartbeat {
            group_id: group.to_owned(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            group_instance_id: None,
        })
    }

    async fn commit(&self, request: CommitOffsets) -> Result<PartitionResults, GroupError> {
        timeout(TIMEOUT, self.coordinator.commit_offsets(request)).await.expect("an answer")
    }

    fn offset(&self, group: &str, topic: &str) -> i64 {
        let requested = TopicFetch { topic: topic.to_owned(), topic_id: Uuid::nil(), partitions: vec![0] };
        let request = FetchOffsets {
            group_id: group.to_owned(),
            member_id: None,
            member_epoch: -1,
            topics: Some(vec![requested]),
            require_stable: false,
        };
        self.coordinator.fetch_offsets(&request).unwrap()[0].1[0].offset
    }

    /// Appends records to the log without going through the coordinator.
    async fn append(&self, partition: i32, records: &[(&[u8], Option<&[u8]>)]) {
        let mut builder = BatchBuilder::new();
        records.iter().for_each(|(key, value)| builder.append_plain(NOW, Some(key), *value));
        let partition = self.partitions.get(OFFSETS_ID, partition).unwrap();
        let append = partition.append(&builder.build().unwrap(), &AppendOptions::coordinator()).unwrap();
        append.done().await.unwrap();
    }

    fn written_bytes(&self) -> u64 {
        (0..PARTITIONS).map(|index| self.partitions.get(OFFSETS_ID, index).unwrap().size_bytes()).sum()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

fn join(group: &str, member_id: &str) -> JoinGroup {
    JoinGroup {
        group_id: group.to_owned(),
        member_id: member_id.to_owned(),
        group_instance_id: None,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        protocol_type: "consumer".to_owned(),
        // Topic t, no data.
        protocols: vec![("range".to_owned(), Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"))],
        reason: None,
        requires_known_member_id: false,
        supports_skipping_assignment: true,
    }
}

/// A standalone consumer's commit for partition 0 of a topic.
fn simple(group: &str, topic: &str, offset: i64) -> CommitOffsets {
    let commit = PartitionCommit { partition: 0, offset, leader_epoch: 1, metadata: None };
    CommitOffsets {
        group_id: group.to_owned(),
        generation_id: -1,
        supports_member_epochs: false,
        member_id: String::new(),
        group_instance_id: None,
        retention_time_ms: None,
        topics: vec![TopicCommit { topic: topic.to_owned(), topic_id: Uuid::nil(), partitions: vec![commit] }],
        transaction: None,
    }
}

fn by(joined: &JoinResponse, commit: CommitOffsets) -> CommitOffsets {
    CommitOffsets { generation_id: joined.generation_id, member_id: joined.member_id.clone(), ..commit }
}

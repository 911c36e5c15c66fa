//! Partitions over a real journal and a simulated disk: every setting that acts is seen to act, and the registry
//! follows its image.

use std::{future::Future, path::Path, sync::Arc, task::Context, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture, task::noop_waker};
use tidemark_record::{BatchBuilder, BatchHeader};
use tokio::time::Instant;
use uuid::Uuid;

use super::*;
use crate::{
    fixtures::partitions_config,
    metadata::{self, Image, MetadataRecord, first_replicas, topic_config::BrokerDefaults},
    os::{
        clock::Clock,
        disk::{
            Disk,
            sim::{Fault, SimDisk},
        },
        random::Random,
    },
    raft::{
        Lane, NodeId, RaftGroupTiming, RaftGroups, RaftTransport, RaftTransportError, ReplicaKind, Role, Storage,
        StorageConfig,
    },
};

mod full_disk;
mod lagging;
mod mirrored;
mod queues;
mod recreated;
mod scans;
mod searches;

const DIR: &str = "/data/broker";
const ID: Uuid = Uuid::from_u128(77);
const NOW: i64 = 1_800_000_000_000;

struct Fixture {
    disk: SimDisk,
    clock: Clock,
    storage: Arc<Storage>,
    partitions: Partitions,
    image: Image,
}

impl Fixture {
    fn new() -> Self {
        let disk = crate::fixtures::fresh();
        Self::open(disk, Image::default())
    }

    fn open(disk: SimDisk, image: Image) -> Self {
        Self::open_without(disk, image, None)
    }

    /// Opens the fixture with metadata that records a deleted topic.
    fn open_without(disk: SimDisk, image: Image, deleted: Option<Uuid>) -> Self {
        let clock = Clock::manual(NOW);
        let config = StorageConfig { reserve_bytes: 0, ..StorageConfig::new(DIR.into(), 1) };
        let storage = Storage::open(Arc::new(disk.clone()), &config, &Random::seeded(1)).unwrap();
        let config = partitions_config(1, 1);
        let partitions = Partitions::new(config, storage.clone(), clock.clone(), ReplicaKind::Solo).unwrap();
        partitions.start(&image, &|topic_id| Some(topic_id) == deleted).unwrap();
        Self { disk, clock, storage, partitions, image }
    }

    fn apply(&mut self, records: &[MetadataRecord]) {
        let mut new = self.image.clone();
        records.iter().for_each(|record| new.apply(record));
        self.partitions.apply(&self.image, &new);
        self.image = new;
    }

    /// A topic `t` of one partition with these settings.
    fn topic(settings: &[(&str, &str)]) -> (Self, Arc<Partition>) {
        let mut fixture = Self::new();
        fixture.apply(&create(ID, "t"));
        fixture.set(settings);
        let partition = fixture.partition();
        (fixture, partition)
    }

    fn set(&mut self, settings: &[(&str, &str)]) {
        let record = |(key, value): &(&str, &str)| MetadataRecord::TopicConfig {
            topic_id: ID,
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
        };
        let records: Vec<_> = settings.iter().map(record).collect();
        self.apply(&records);
    }

    fn partition(&self) -> Arc<Partition> {
        self.partitions.get(ID, 0).unwrap()
    }

    fn files(&self, suffix: &str) -> Vec<(String, u64)> {
        let entries = self.disk.read_dir(&Path::new(DIR).join("t-0")).unwrap();
        entries.into_iter().filter(|entry| entry.name.ends_with(suffix)).map(|entry| (entry.name, entry.len)).collect()
    }

    /// Restarts the fixture after a power cut.
    fn after_power_cut(&self, seed: u64) -> Self {
        Self::open(self.disk.power_cut(seed), self.image.clone())
    }
}

fn create(topic_id: Uuid, name: &str) -> [MetadataRecord; 2] {
    [
        MetadataRecord::CreateTopic { topic_id, name: name.to_owned() },
        MetadataRecord::CreatePartition { topic_id, partition: 0, replicas: first_replicas(&[1]) },
    ]
}

fn batch(timestamp_ms: i64, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    builder.append_plain(timestamp_ms, Some(b"k"), Some(&vec![7; value_bytes]));
    builder.build().unwrap()
}

fn append(partition: &Partition, timestamp_ms: i64) -> Append {
    partition.append(&batch(timestamp_ms, 100), &AppendOptions::client(AckLevel::All)).unwrap()
}

async fn committed(append: Append) -> i64 {
    append.done().await.unwrap().base_offset
}

fn params(offset: i64) -> FetchParams {
    FetchParams {
        offset,
        max_bytes: 1 << 20,
        min_one: true,
        read_committed: false,
        current_leader_epoch: -1,
        follower_may_serve: false,
    }
}

fn base_offsets(partition: &Partition, offset: i64) -> Vec<i64> {
    let bytes = partition.fetch(&params(offset)).unwrap().records.read_all().unwrap();
    let (mut rest, mut offsets) = (bytes.as_ref(), Vec::new());
    while let Ok(header) = BatchHeader::parse(rest) {
        offsets.push(header.base_offset);
        rest = &rest[header.size_in_bytes()..];
    }
    offsets
}

#[tokio::test]
async fn committed_records_are_visible_and_durable() {
    let (fixture, partition) = Fixture::topic(&[]);
    for offset in 0..5 {
        assert_eq!(committed(append(&partition, NOW)).await, offset);
    }
    assert_eq!(base_offsets(&partition, 2), [2, 3, 4]);
    let again = fixture.after_power_cut(3);
    assert_eq!(base_offsets(&again.partition(), 0), [0, 1, 2, 3, 4]);
    assert!(again.partition().leader_epoch() > partition.leader_epoch());
}

#[tokio::test]
async fn a_long_poll_is_woken_by_the_commit_and_nothing_is_seen_before_it() {
    let (_fixture, partition) = Fixture::topic(&[]);
    let fetched = partition.fetch(&params(0)).unwrap();
    assert_eq!(fetched.records.bytes, 0);
    let waiter = FetchWaiter::new(1);
    partition.watch(&waiter, fetched.high_watermark);
    let append = append(&partition, NOW);
    assert!(waiter.wait(Instant::now() + Duration::from_secs(60)).await);
    assert!(partition.high_watermark() > append.placed().unwrap().base_offset);
    assert_eq!(base_offsets(&partition, 0), [0]);
}

/// A removed replica exists until its Raft group has stopped. An empty fetch from it would be woken at once and retry
/// forever, which would keep the group from stopping.
#[tokio::test]
async fn a_fetch_from_a_partition_being_removed_is_rejected() {
    let (_fixture, partition) = Fixture::topic(&[]);
    committed(append(&partition, NOW)).await;
    partition.end();
    assert!(partition.role().leads());
    assert!(matches!(partition.fetch(&params(1)), Err(FetchError::NotLeader)));
    let waiter = FetchWaiter::new(1);
    partition.watch(&waiter, 1);
    let soon = Instant::now() + Duration::from_millis(50);
    let other = crate::tasks::spawn(crate::tasks::TaskKind::Connection, async {});
    let wait = async { while waiter.wait(soon).await {} };
    wait.await;
    assert!(Instant::now() >= soon && other.is_finished(), "others run meanwhile, and the deadline comes");
}

#[tokio::test]
async fn a_recreated_topic_under_its_name_is_empty_and_the_old_one_is_gone() {
    let (mut fixture, old) = Fixture::topic(&[]);
    committed(append(&old, NOW)).await;
    let other = Uuid::from_u128(78);
    fixture.apply(&[MetadataRecord::DeleteTopic { topic_id: ID }]);
    fixture.apply(&create(other, "t"));
    assert!(fixture.partitions.get(ID, 0).is_none());
    assert!(matches!(old.append(&batch(NOW, 9), &AppendOptions::client(AckLevel::None)), Err(AppendError::NotLeader)));
    assert!(matches!(old.fetch(&params(0)), Err(FetchError::NotLeader)));
    let new = fixture.partitions.get(other, 0).unwrap();
    assert_eq!((new.log_end_offset(), committed(append(&new, NOW)).await), (0, 0));
    assert_eq!(fixture.after_power_cut(1).partitions.get(other, 0).unwrap().log_end_offset(), 1);
}

#[tokio::test]
async fn replicas_missing_from_the_image_are_set_aside_at_startup() {
    let (fixture, partition) = Fixture::topic(&[]);
    committed(append(&partition, NOW)).await;
    let again = Fixture::open(fixture.disk.process_killed(), Image::default());
    assert!(again.partitions.is_empty());
    let names: Vec<String> = again.disk.read_dir(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name).collect();
    assert!(names.iter().any(|name| name.starts_with("t-0.") && name.ends_with("-stray")), "{names:?}");
}

/// The crash may come at any step of the deletion, even before this broker has applied it.
#[tokio::test]
#[ignore = "it takes long: .ci/run suites"]
async fn a_deletion_that_was_cut_short_is_carried_out_at_the_start() {
    let delete = [MetadataRecord::DeleteTopic { topic_id: ID }];
    for step in 0.. {
        let (mut fixture, partition) = Fixture::topic(&[]);
        committed(append(&partition, NOW)).await;
        let begun = fixture.disk.steps();
        if step > 0 {
            fixture.disk.crash_at(begun + step);
            fixture.apply(&delete);
        }
        for left in (0..16).map(|seed| fixture.disk.power_cut(seed)).chain([fixture.disk.process_killed()]) {
            let again = Fixture::open_without(left, Image::default(), Some(ID));
            let names = again.disk.read_dir(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name);
            let names: Vec<String> = names.filter(|name| name.starts_with("t-0")).collect();
            assert!(names.is_empty(), "step {step}: {names:?}");
        }
        if fixture.disk.steps() < begun + step {
            assert!(step > 4, "{step} steps");
            return;
        }
    }
}

#[tokio::test]
async fn segment_bytes_and_segment_ms_roll() {
    let (mut fixture, partition) = Fixture::topic(&[("segment.bytes", "1048576")]);
    for _ in 0..3 {
        let large = batch(NOW, 600_000);
        partition.append(&large, &AppendOptions::client(AckLevel::None)).unwrap();
    }
    assert_eq!(fixture.files(".log").len(), 3);
    fixture.set(&[("segment.ms", "1000"), ("segment.bytes", "1073741824")]);
    append(&partition, NOW + 500);
    assert_eq!(fixture.files(".log").len(), 3);
    append(&partition, NOW + 1500);
    assert_eq!(fixture.files(".log").len(), 4);
}

#[tokio::test]
async fn index_interval_bytes_sets_how_many_rows_there_are() {
    let mut rows = Vec::new();
    for interval in ["4096", "100000"] {
        let (fixture, partition) = Fixture::topic(&[("index.interval.bytes", interval)]);
        for _ in 0..100 {
            partition.append(&batch(NOW, 1000), &AppendOptions::client(AckLevel::None)).unwrap();
        }
        fixture.storage.checkpoint().unwrap();
        rows.push(fixture.files(".index")[0].1);
    }
    assert!(rows[0] > rows[1] * 4, "{rows:?}");
}

#[tokio::test]
async fn retention_ms_and_retention_bytes_and_cleanup_policy_drop_old_segments() {
    let (mut fixture, partition) = Fixture::topic(&[("segment.bytes", "1048576")]);
    for round in 0..4 {
        let large = batch(NOW - 10_000 + round, 900_000);
        committed(partition.append(&large, &AppendOptions::client(AckLevel::All)).unwrap()).await;
    }
    committed(append(&partition, NOW)).await;
    fixture.partitions.apply_retention().await;
    assert_eq!(partition.log_start_offset(), 0, "a week is the default");
    fixture.set(&[("retention.bytes", "2000000")]);
    fixture.partitions.apply_retention().await;
    assert_eq!((partition.log_start_offset(), fixture.files(".log").len()), (1, 3));
    fixture.set(&[("retention.ms", "5000"), ("cleanup.policy", "compact")]);
    fixture.partitions.apply_retention().await;
    assert_eq!(partition.log_start_offset(), 1, "compact keeps");
    fixture.set(&[("cleanup.policy", "delete")]);
    fixture.partitions.apply_retention().await;
    assert_eq!(partition.log_start_offset(), 3, "the active segment holds a recent record");
    fixture.clock.set(NOW + 20 * 365 * 86_400_000);
    fixture.partitions.apply_retention().await;
    assert_eq!(partition.log_start_offset(), 3, "a clock that jumped is not trusted");
    let again = fixture.after_power_cut(9);
    assert_eq!((again.partition().log_start_offset(), again.partition().log_end_offset()), (3, 5));
}

#[tokio::test]
async fn retention_bytes_0_deletes_everything() {
    let (fixture, partition) = Fixture::topic(&[("retention.bytes", "0")]);
    committed(append(&partition, NOW)).await;
    assert_eq!(base_offsets(&partition, 0), [0], "the record stays until retention runs");
    fixture.partitions.apply_retention().await;
    assert_eq!((partition.log_start_offset(), partition.log_end_offset()), (1, 1));
    assert_eq!(committed(append(&partition, NOW)).await, 1);
    assert_eq!(base_offsets(&partition, 1), [1]);
}

#[tokio::test]
async fn a_volatile_log_that_keeps_nothing_shows_each_record_first() {
    let mut fixture = Fixture::new();
    let [created, partition] = create(ID, "t");
    let config = |key: &str, value: &str| MetadataRecord::TopicConfig {
        topic_id: ID,
        key: key.to_owned(),
        value: Some(value.to_owned()),
    };
    fixture.apply(&[created, partition, config("tidemark.storage", "volatile"), config("retention.bytes", "0")]);
    let partition = fixture.partition();
    for offset in 0..5 {
        assert_eq!(committed(append(&partition, NOW)).await, offset);
        assert_eq!(base_offsets(&partition, offset), [offset]);
    }
}

#[tokio::test]
async fn delete_records_moves_the_start_permanently() {
    let (mut fixture, partition) = Fixture::topic(&[]);
    for _ in 0..5 {
        committed(append(&partition, NOW)).await;
    }
    assert_eq!(partition.delete_records(2).unwrap().low_watermark().await.unwrap(), 2);
    assert!(matches!(partition.fetch(&params(1)), Err(FetchError::OffsetOutOfRange { log_start_offset: 2, .. })));
    assert!(matches!(partition.delete_records(6), Err(DeleteRecordsError::OffsetOutOfRange { .. })));
    assert_eq!(fixture.after_power_cut(5).partition().log_start_offset(), 2);
    assert_eq!(partition.delete_records(-1).unwrap().low_watermark().await.unwrap(), 5);
    fixture.set(&[("cleanup.policy", "compact")]);
    assert!(matches!(partition.delete_records(5), Err(DeleteRecordsError::PolicyViolation)));
}

/// As in Kafka, which uses the smaller of the two.
#[tokio::test]
async fn min_insync_replicas_never_asks_for_more_replicas_than_there_are() {
    let (fixture, partition) = Fixture::topic(&[("min.insync.replicas", "2")]);
    assert_eq!(committed(append(&partition, NOW)).await, 0);
    assert_eq!(fixture.after_power_cut(1).partition().log_end_offset(), 1);
}

#[tokio::test]
async fn with_one_replica_acks_1_promises_what_acks_all_does() {
    let (fixture, partition) = Fixture::topic(&[]);
    for offset in 0..20 {
        let append = partition.append(&batch(NOW, 9), &AppendOptions::client(AckLevel::Leader)).unwrap();
        assert_eq!(committed(append).await, offset);
        assert_eq!(partition.high_watermark(), offset + 1, "the record is visible");
        let after = fixture.after_power_cut(offset as u64).partition().log_end_offset();
        assert_eq!(after, offset + 1, "the record survives a power cut");
    }
}

#[tokio::test]
async fn write_caching_acks_from_the_page_cache_and_flush_settings_bound_what_a_power_cut_takes() {
    let (mut fixture, partition) = Fixture::topic(&[("write.caching", "true")]);
    fixture.storage.sync().unwrap();
    let syncs = fixture.storage.journal_syncs();
    for _ in 0..10 {
        let append = append(&partition, NOW);
        let mut wait = Box::pin(append.done());
        let ready = wait.as_mut().poll(&mut Context::from_waker(&noop_waker()));
        assert!(ready.is_ready(), "committed at once");
    }
    assert_eq!(fixture.storage.journal_syncs(), syncs);
    let found = |fixture: &Fixture, seed| fixture.after_power_cut(seed).partition().log_end_offset();
    assert!((0..20).any(|seed| found(&fixture, seed) < 10), "a power cut may lose the records");
    fixture.set(&[("flush.messages", "2")]);
    committed(append(&partition, NOW)).await;
    assert!((0..20).all(|seed| found(&fixture, seed) == 11), "flush.messages also syncs the earlier records");
    append(&partition, NOW);
    committed(append(&partition, NOW)).await;
    // The job of the last sync may also take record 12, and then record 13 is the first of the next two.
    assert!((0..20).all(|seed| found(&fixture, seed) >= 12), "flush.messages");
    fixture.set(&[("flush.messages", "9223372036854775807")]);
    append(&partition, NOW);
    // The setting also applies to records that were written before it was set.
    fixture.set(&[("flush.ms", "1")]);
    let deadline = Instant::now() + Duration::from_secs(60);
    while !(0..20).all(|seed| found(&fixture, seed) == 14) {
        assert!(Instant::now() < deadline, "flush.ms");
        tokio::task::yield_now().await;
    }
    fixture.set(&[("write.caching", "false")]);
    committed(append(&partition, NOW)).await;
    assert!((0..20).all(|seed| found(&fixture, seed) == 15));
}

#[tokio::test]
async fn a_volatile_topic_has_no_directory_and_restarts_empty() {
    let mut fixture = Fixture::new();
    let [created, partition] = create(ID, "t");
    let (key, value) = ("tidemark.storage".to_owned(), Some("volatile".to_owned()));
    fixture.apply(&[created, partition, MetadataRecord::TopicConfig { topic_id: ID, key, value }]);
    let partition = fixture.partition();
    assert_eq!(committed(append(&partition, NOW)).await, 0);
    assert_eq!(base_offsets(&partition, 0), [0]);
    assert!(!fixture.disk.exists(&Path::new(DIR).join("t-0")));
    let again = Fixture::open(fixture.disk.process_killed(), fixture.image.clone());
    assert_eq!(again.partition().log_end_offset(), 0);
}

#[tokio::test]
async fn a_broker_wide_setting_reaches_topics_that_do_not_say_otherwise() {
    let (mut fixture, partition) = Fixture::topic(&[]);
    let key = "message.max.bytes".to_owned();
    fixture.apply(&[MetadataRecord::BrokerConfig { broker_id: -1, key, value: Some("50".into()) }]);
    let refused = partition.append(&batch(NOW, 100), &AppendOptions::client(AckLevel::All));
    assert!(matches!(refused, Err(AppendError::MessageTooLarge { max: 50, .. })));
    fixture.set(&[("max.message.bytes", "5000")]);
    assert!(partition.append(&batch(NOW, 100), &AppendOptions::client(AckLevel::All)).is_ok());
}

#[tokio::test]
async fn offsets_are_found_by_special_timestamp_and_by_epoch() {
    let (fixture, partition) = Fixture::topic(&[]);
    for timestamp in [100, 300, 200] {
        committed(append(&partition, NOW + timestamp)).await;
    }
    let find = |partition: &Partition, spec| partition.offset_for(spec, false, -1).unwrap();
    assert_eq!(find(&partition, OffsetSpec::Earliest), FoundOffset { offset: 0, timestamp: -1, leader_epoch: 0 });
    assert_eq!(find(&partition, OffsetSpec::Latest), FoundOffset { offset: 3, timestamp: -1, leader_epoch: 0 });
    assert_eq!(find(&partition, OffsetSpec::MaxTimestamp).offset, 1);
    assert_eq!(find(&partition, OffsetSpec::Timestamp(NOW + 150)).offset, 1);
    assert_eq!(find(&partition, OffsetSpec::Timestamp(NOW + 301)), FoundOffset::NONE);
    let again = fixture.after_power_cut(2);
    let partition = again.partition();
    let epoch = partition.leader_epoch();
    assert_eq!(partition.end_offset_for_epoch(0, epoch).unwrap(), (0, 3));
    assert_eq!(partition.end_offset_for_epoch(epoch, -1).unwrap(), (epoch, 3));
    assert_eq!(partition.end_offset_for_epoch(epoch + 1, -1).unwrap(), (-1, -1));
    assert!(matches!(partition.offset_for(OffsetSpec::Latest, false, 0), Err(OffsetError::FencedLeaderEpoch { .. })));
    assert!(matches!(partition.offset_for(OffsetSpec::Latest, false, 99), Err(OffsetError::UnknownLeaderEpoch { .. })));
}

/// Compaction sets the delete horizon of tombstones. With a wrong clock they would expire before consumers read them.
#[tokio::test]
async fn nothing_is_compacted_by_a_clock_that_jumped() {
    for (years, shrinks) in [(0, true), (20, false)] {
        let (fixture, partition) = Fixture::topic(&[("cleanup.policy", "compact"), ("segment.bytes", "1048576")]);
        for _ in 0..4 {
            let large = batch(NOW, 900_000);
            committed(partition.append(&large, &AppendOptions::client(AckLevel::All)).unwrap()).await;
        }
        let before = partition.size_bytes();
        fixture.clock.set(NOW + years * 365 * 86_400_000);
        fixture.partitions.compact_due().await;
        assert_eq!(partition.size_bytes() < before, shrinks, "{years} years ahead");
    }
}

#[tokio::test]
async fn sequences_are_validated_against_the_end_and_silent_producers_forgotten() {
    let (fixture, partition) = Fixture::topic(&[]);
    let send = |sequence: i32, epoch: i16| {
        let mut builder = BatchBuilder::new().producer(9, epoch, sequence);
        builder.append_plain(fixture.clock.wall_ms(), None, Some(b"v"));
        partition.append(&builder.build().unwrap(), &AppendOptions::client(AckLevel::All))
    };
    let first = send(0, 1).unwrap();
    let repeat = send(0, 1).unwrap();
    assert_eq!((first.placed().unwrap().base_offset, repeat.placed().unwrap().base_offset), (0, 0));
    assert_eq!(committed(repeat).await, 0);
    assert!(matches!(send(2, 1), Err(AppendError::OutOfOrderSequence(_))));
    assert!(matches!(send(0, 0), Err(AppendError::InvalidProducerEpoch(_))));
    committed(send(1, 1).unwrap()).await;
    let again = fixture.after_power_cut(4);
    assert_eq!(again.partition().producers().len(), 1);
    assert_eq!(again.partition().producers()[0].last_sequence, 1);
    // If no entry is replayed, the producer state comes from the log.
    fixture.storage.checkpoint().unwrap();
    let again = fixture.after_power_cut(5);
    assert_eq!(again.partition().producers().first().map(|producer| producer.last_sequence), Some(1));
    fixture.partitions.apply_retention().await;
    fixture.clock.set(NOW + 2000);
    fixture.partitions.apply_retention().await;
    assert!(partition.producers().is_empty());
    assert_eq!(send(77, 1).unwrap().placed().unwrap().base_offset, 2, "any sequence after that");
}

#[tokio::test]
async fn partition_creation_is_retried_when_space_is_available() {
    // The faults: no file descriptor for the directory's first file, none for its segment, and a full disk.
    let lacks: [fn(&SimDisk); 3] = [
        |disk| disk.fail(Fault::Open("partition.metadata", 24)),
        |disk| disk.fail(Fault::Open("t-0/00000000000000000000.log", 24)),
        |disk| disk.limit_free_space(Some(100)),
    ];
    for lack in lacks {
        let mut fixture = Fixture::new();
        lack(&fixture.disk);
        fixture.apply(&create(ID, "t"));
        fixture.partitions.apply_retention().await;
        assert!(fixture.partitions.get(ID, 0).is_none());
        fixture.disk.clear_faults();
        fixture.disk.limit_free_space(None);
        fixture.partitions.apply_retention().await;
        assert_eq!(committed(append(&fixture.partition(), NOW)).await, 0);
        let replicas = fixture.storage.replicas().len();
        for seed in 0..4 {
            let after = fixture.after_power_cut(seed);
            assert_eq!((base_offsets(&after.partition(), 0), after.storage.replicas().len()), (vec![0], replicas));
            let entries = after.disk.read_dir(Path::new(DIR)).unwrap();
            assert!(!entries.iter().any(|entry| entry.name.ends_with("-stray")), "{entries:?}");
        }
    }
}

#[tokio::test]
async fn a_missing_partition_of_a_deleted_topic_is_not_created() {
    let mut fixture = Fixture::new();
    fixture.disk.fail(Fault::Open("partition.metadata", 24));
    fixture.apply(&create(ID, "t"));
    fixture.apply(&[MetadataRecord::DeleteTopic { topic_id: ID }]);
    fixture.disk.clear_faults();
    fixture.partitions.apply_retention().await;
    assert!(fixture.partitions.get(ID, 0).is_none());
}

/// A transport on which every call fails.
struct NoTransport;

impl RaftTransport for NoTransport {
    fn call(&self, _: NodeId, _: Lane, _: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        std::future::ready(Err(RaftTransportError::Unreachable("alone".to_owned()))).boxed()
    }
}

#[tokio::test]
async fn a_log_that_was_lost_continues_above_the_epoch_that_clients_have_seen() {
    let mut fixture = Fixture::new();
    let (topic_id, partition, leader) = (ID, 0, 1);
    let state = MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch: 7, isr: vec![1] };
    let records = [create(ID, "t").to_vec(), vec![state]].concat();
    fixture.apply(&records);
    assert_eq!(fixture.partition().role(), Role::Solo { epoch: 8 });
    let append = fixture.partition().append(&batch(NOW, 10), &AppendOptions::client(AckLevel::All)).unwrap();
    assert_eq!(append.done().await.unwrap().leader_epoch, 8);
    // The next startup finds the epoch that the broker last reported.
    fixture.apply(&[MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch: 8, isr: vec![1] }]);
    assert_eq!(fixture.partition().role(), Role::Solo { epoch: 8 }, "it is its own epoch");
    let again = fixture.after_power_cut(1).partition();
    assert_eq!(again.role(), Role::Solo { epoch: 9 });
    assert_eq!(again.end_offset_for_epoch(8, -1).unwrap(), (8, 1));
}

#[tokio::test]
async fn a_member_of_another_incarnation_is_created_once_the_old_one_has_gone() {
    let mut fixture = Fixture::new();
    let replicas = |incarnation| vec![metadata::Replica::new(1, incarnation), metadata::Replica::new(2, 0)];
    let mut records = create(ID, "t");
    records[1] = MetadataRecord::CreatePartition { topic_id: ID, partition: 0, replicas: replicas(0) };
    fixture.apply(&records);
    assert_eq!(fixture.partition().replica.node(), Some(NodeId::new(1, 0)));
    let (topic_id, partition, last_incarnation) = (ID, 0, 1);
    let replaced = MetadataRecord::PartitionReplicas { topic_id, partition, replicas: replicas(1), last_incarnation };
    fixture.apply(&[replaced]);
    // The Raft group of the old incarnation may still write to the directory.
    fixture.partitions.make_missing();
    assert!(fixture.partitions.get(ID, 0).is_none());
    let Fixture { partitions, storage, disk, .. } = fixture;
    let partitions = Arc::new(partitions);
    partitions.join_groups(RaftGroups::new(Arc::new(NoTransport), RaftGroupTiming::default()).unwrap());
    let created = async {
        loop {
            if let Some(created) = partitions.get(ID, 0) {
                return created;
            }
            tokio::task::yield_now().await;
        }
    };
    let created = tokio::select! {
        created = created => created,
        () = Arc::clone(&partitions).run_groups() => panic!("it runs for ever"),
        () = tokio::time::sleep(Duration::from_secs(30)) => panic!("the partition was not created"),
    };
    assert_eq!(created.replica.node(), Some(NodeId::new(1, 1)));
    assert_eq!(storage.replicas().len(), 2, "only this log and the metadata log exist");
    let entries = disk.read_dir(Path::new(DIR)).unwrap();
    assert_eq!(entries.iter().filter(|entry| entry.name.starts_with("t-0")).count(), 1, "{entries:?}");
}

#[tokio::test]
async fn a_member_that_is_dropped_stays_until_the_group_is_known_to_be_without_it() {
    let mut fixture = Fixture::new();
    let (topic_id, partition, old) = (ID, 0, first_replicas(&[2]));
    let reassignment = |target| MetadataRecord::PartitionTarget { topic_id, partition, target };
    let mut records = create(ID, "t");
    records[1] = MetadataRecord::CreatePartition { topic_id, partition, replicas: old.clone() };
    fixture.apply(&records);
    fixture.apply(&[reassignment(Some(vec![metadata::Replica::new(1, 1)]))]);
    let member = fixture.partition();
    fixture.apply(&[reassignment(Some(old.clone()))]);
    assert!(Arc::ptr_eq(&fixture.partition(), &member), "it may be the only voter by now");
    fixture.apply(&[MetadataRecord::PartitionReplicas { topic_id, partition, replicas: old, last_incarnation: 1 }]);
    fixture.apply(&[reassignment(None)]);
    assert!(fixture.partitions.get(ID, 0).is_none());
}

//! Partitions on a nearly full disk: who may still write, and what goes early.

use std::collections::BTreeMap;

use tidemark_record::{HEADER_LEN, Records};

use super::*;

const MIB: u64 = 1 << 20;

async fn write(partition: &Partition, key: &str, value_bytes: usize) -> Result<i64, AppendError> {
    let mut builder = BatchBuilder::new();
    builder.append_plain(NOW, Some(key.as_bytes()), Some(&vec![7; value_bytes]));
    let append = partition.append(&builder.build().unwrap(), &AppendOptions::client(AckLevel::All))?;
    Ok(append.done().await?.base_offset)
}

/// Returns the offsets of each key.
fn offsets_by_key(partition: &Partition) -> BTreeMap<String, Vec<i64>> {
    let (mut all, mut offset) = (BTreeMap::<_, Vec<_>>::new(), partition.log_start_offset());
    while offset < partition.high_watermark() {
        let bytes = partition.fetch(&params(offset)).unwrap().records.read_all().unwrap();
        let header = BatchHeader::parse(&bytes).unwrap();
        for record in Records::new(&bytes[HEADER_LEN..header.size_in_bytes()], header.records_count) {
            let key = String::from_utf8(record.unwrap().key.unwrap().to_vec()).unwrap();
            all.entry(key).or_default().push(header.base_offset);
        }
        offset = header.next_offset();
    }
    all
}

/// Records with the key `other` have no name, and those whose key begins with `awaited` are awaited.
fn thinning(bytes: u64, may_remove_awaited: bool) -> Thinning {
    let namer = namer(|record, _| {
        let name = record.key.filter(|key| *key != b"other")?;
        Some(Named { name, is_awaited: name.starts_with(b"awaited") })
    });
    Thinning { namer, bytes, may_remove_awaited }
}

fn small_segments() -> (Fixture, Arc<Partition>) {
    Fixture::topic(&[("segment.bytes", "20000"), ("tidemark.disk.full", "auto")])
}

#[tokio::test(flavor = "multi_thread")]
async fn thinning_spares_quiet_names_awaited_records_and_those_without_a_name() {
    let (fixture, partition) = small_segments();
    let mut spared = BTreeMap::<_, Vec<_>>::new();
    for round in 0..300 {
        write(&partition, "camera", 2000).await.unwrap();
        for (key, every) in [("alarm", 10), ("awaited", 7), ("other", 50)] {
            if round % every == 0 {
                spared.entry(key.to_owned()).or_default().push(write(&partition, key, 10).await.unwrap());
            }
        }
        if partition.size_bytes() > 100_000 {
            let (thinned, result) = fixture.partitions.thin(&partition, thinning(30_000, true), i64::MAX).await;
            result.unwrap();
            assert!(thinned.records > 10 && thinned.awaited == 0 && thinned.noisiest == "camera", "{thinned:?}");
        }
    }
    assert!(fixture.files(".log").len() < 16, "small segments are merged: {:?}", fixture.files(".log"));
    for partition in [partition.clone(), fixture.after_power_cut(1).partition()] {
        let mut found = offsets_by_key(&partition);
        let pictures = found.remove("camera").unwrap();
        assert!(pictures.len() < 50 && pictures.last() >= spared["awaited"].last());
        assert_eq!(found, spared);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn awaited_records_go_only_when_nothing_else_frees_space_and_the_noisy_ones_first() {
    let (fixture, partition) = small_segments();
    for _ in 0..100 {
        write(&partition, "awaited-pictures", 2000).await.unwrap();
    }
    let command = write(&partition, "awaited-command", 10).await.unwrap();
    for _ in 0..20 {
        write(&partition, "awaited-pictures", 2000).await.unwrap();
    }
    let mut passes = 0;
    while let (Thinned { has_advanced: true, records, .. }, _) =
        fixture.partitions.thin(&partition, thinning(50_000, false), i64::MAX).await
    {
        (passes, _) = (passes + 1, assert_eq!(records, 0));
    }
    assert!(passes > 0);
    let (thinned, _) = fixture.partitions.thin(&partition, thinning(50_000, true), i64::MAX).await;
    assert!((25..60).contains(&thinned.awaited) && thinned.offsets == (0..thinned.records as i64), "{thinned:?}");
    assert_eq!(offsets_by_key(&partition)["awaited-command"], [command]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_without_names_is_not_rewritten_and_a_hold_stops_the_thinning() {
    let (mut fixture, partition) = small_segments();
    for key in ["other", "camera"].into_iter().flat_map(|key| [key; 40]) {
        write(&partition, key, 2000).await.unwrap();
    }
    assert_eq!(fixture.partitions.thin(&partition, thinning(30_000, true), i64::MAX).await.0, Thinned::default());
    fixture.set(&[("tidemark.hold.until.mirrored", "true")]);
    fixture.apply(&[MetadataRecord::MirroredOffsets { topic_id: ID, offsets: vec![60] }]);
    let (thinned, _) = fixture.partitions.thin(&partition, thinning(MIB, true), i64::MAX).await;
    assert!(thinned.offsets.start == 40 && (50..=60).contains(&thinned.offsets.end), "{thinned:?}");
}

#[test]
fn only_records_whose_life_nobody_has_chosen_give_way_and_only_in_a_new_cluster() {
    use WhenDiskFull::{Auto, DropOldest, Keep, Refuse};
    let hold = ("tidemark.hold.until.mirrored", "true");
    for (settings, of_old, of_new) in [
        (&[][..], Refuse, Auto),
        (&[("tidemark.disk.full", "auto")], Auto, Auto),
        (&[("retention.ms", "604800000")], Keep, Keep),
        (&[("retention.bytes", "5"), ("tidemark.disk.full", "drop-oldest")], DropOldest, DropOldest),
        (&[("cleanup.policy", "compact"), ("tidemark.disk.full", "drop-oldest")], Keep, Keep),
        (&[hold, ("tidemark.hold.full", "drop-oldest")], Refuse, DropOldest),
    ] {
        let (mut fixture, partition) = Fixture::topic(settings);
        assert_eq!(partition.when_disk_full(), of_old, "{settings:?}");
        fixture.apply(&[MetadataRecord::Defaults(metadata::DefaultsRecord::NewCluster(true))]);
        assert_eq!(partition.when_disk_full(), of_new, "{settings:?}");
        let (key, value) = ("log.retention.ms".to_owned(), Some("1000".to_owned()));
        fixture.apply(&[MetadataRecord::BrokerConfig { broker_id: -1, key, value }]);
        assert_ne!(partition.when_disk_full(), Auto, "{settings:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reserve_serves_quiet_topics_then_those_with_priority_and_then_the_state() {
    let disk = crate::fixtures::fresh();
    let config = StorageConfig { reserve_bytes: 8 * MIB, ..StorageConfig::new(DIR.into(), 1) };
    let storage = Storage::open(Arc::new(disk.clone()), &config, &Random::seeded(1)).unwrap();
    let clock = Clock::manual(NOW);
    let partitions =
        Partitions::new(partitions_config(1, 1), storage.clone(), clock.clone(), ReplicaKind::Solo).unwrap();
    let mut fixture = Fixture { disk, clock, storage, partitions, image: Image::default() };
    let mut number = 0;
    let [noisy, quiet, urgent, state] = ["noisy", "quiet", "urgent", "__tidemark_mqtt_sessions"].map(|name| {
        number += 1;
        let topic_id = Uuid::from_u128(100 + number);
        fixture.apply(&create(topic_id, name));
        let (key, value) = ("tidemark.link.priority".to_owned(), (name == "urgent").then(|| "high".to_owned()));
        fixture.apply(&[MetadataRecord::TopicConfig { topic_id, key, value }]);
        fixture.partitions.get(topic_id, 0).unwrap()
    });
    fixture.disk.limit_free_space(Some(8 * MIB - 1));
    let mut accepted = 0;
    while write(&noisy, "k", 10_000).await.is_ok() {
        accepted += 1;
    }
    assert!((1..20).contains(&accepted), "{accepted}");
    for (free_mib, expected) in [
        (7, [false, true, true, true]),
        (5, [false, false, true, true]),
        (3, [false, false, false, true]),
        (1, [false; 4]),
    ] {
        let mut results = Vec::new();
        for partition in [&noisy, &quiet, &urgent, &state] {
            fixture.disk.limit_free_space(Some(free_mib * MIB));
            results.push(write(partition, "k", 10_000).await.is_ok());
        }
        assert_eq!(results, expected, "{free_mib} MiB");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_follow_the_size_limit_and_the_room_unless_somebody_has_set_them() {
    let (mut fixture, partition) = Fixture::topic(&[("retention.bytes", "20000000")]);
    let segment_bytes = || u64::from(partition.settings.load().log.segment_bytes);
    assert_eq!(segment_bytes(), 2_500_000);
    fixture.disk.limit_free_space(Some(100 * MIB));
    fixture.partitions.measure_room();
    assert_eq!(segment_bytes(), 2 * MIB);
    fixture.set(&[("segment.bytes", "50000000")]);
    assert_eq!(segment_bytes(), 50_000_000);
}

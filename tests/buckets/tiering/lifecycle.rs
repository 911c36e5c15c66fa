//! Settings, retention, deleted topics, moved replicas and damaged manifests.

use harness::{
    files::{flip, segment_bytes},
    requests::delete_records,
};

use super::setup::*;
use crate::{brokers::ThreeBrokers, operations::setup::fill, program::without_broker};

#[test]
fn a_missing_folder_for_the_store_is_reported() {
    let mount = tempfile::tempdir().unwrap();
    let broker = broker().argument("--remote").argument(&format!("file://{}/store", mount.path().display())).start();
    until("the broker warns", || broker.printed().contains("the store's folder is missing"));
}

#[test]
fn settings_follow_the_rules_of_kafka() {
    cli(&broker().start(), "topic create t --config remote.storage.enable=true").fails_with("--remote");
    let bucket = Bucket::new();
    let old = tiered(broker(), &bucket).at_level_0().start();
    cli(&old, "topic create t --config remote.storage.enable=true").fails_with("cluster upgrade");
    await_problem(&old, "feature level 2");
    assert!(bucket.objects().is_empty());

    let broker = quick_deletion(tiered(broker(), &bucket)).start();
    cli(&broker, "topic create also.cold --config cleanup.policy=compact").success();
    write_cold(&broker, 0..10);
    assert!(!cli(&broker, "topic config get also.cold").success().contains("remote.storage"));
    for (change, cause) in [
        ("cleanup.policy=compact", "neither compacted"),
        ("retention.ms=5000 local.retention.ms=6000", "keeps more"),
        ("remote.log.copy.disable=true", "local.retention.bytes=-2"),
        ("remote.storage.enable=false", "remote.log.delete.on.disable"),
    ] {
        cli(&broker, &format!("topic config set cold {change}")).fails_with(cause);
    }
    cli(&broker, "topic config set cold remote.log.copy.disable=true local.retention.bytes=-2").success();
    write(&broker, "cold", 10..20);
    assert_has(&broker, "cold", 0..20);
    cli(&broker, "topic config set cold remote.storage.enable=false remote.log.delete.on.disable=true").success();
    until("the slices are gone", || slices(&bucket).is_empty());
    assert_has(&broker, "cold", 10..20);
}

#[test]
fn retention_sweeps_and_the_deletion_of_a_topic_free_the_store() {
    let bucket = Bucket::new();
    let broker = quick_deletion(tiered(broker(), &bucket)).start();
    (0..4).for_each(|number| write_cold(&broker, number..number + 1));
    let names = Vec::from_iter(slices(&bucket).into_keys());
    let (folder, _) = names[0].rsplit_once('/').unwrap();
    // The first has the records of a slice, and the second has offsets that the partition has never had.
    let orphan = format!("{}-00000000", names[1].rsplit_once('-').unwrap().0);
    let unknown = format!("{folder}/{:020}-103-99-00000000", 100);
    let body = block_on(bucket.store().get(&names[1], None)).unwrap();
    for name in [&orphan, &unknown] {
        block_on(bucket.store().put(name, body.clone())).unwrap();
    }
    let await_slices = |kept: &[String]| {
        until("the store has the rest", || slices(&bucket).keys().filter(|name| **name != unknown).eq(kept))
    };
    delete_records(&mut broker.connect(), "cold", 1);
    await_slices(&names[1..]);
    // Each batch has about 70 bytes.
    cli(&broker, "topic config set cold retention.bytes=100").success();
    await_slices(&names[2..]);
    assert_has(&broker, "cold", 2..4);
    cli(&broker, "topic config set cold retention.ms=1").success();
    await_slices(&[]);
    assert_eq!((offset(&broker, "cold", -2), slices(&bucket).len()), (4, 1));

    cli(&broker, "topic delete cold").success();
    let broker = broker.restart();
    write_cold(&broker, 7..8);
    until("the old topic's folder is empty", || !slices(&bucket).contains_key(&unknown));
    assert_has(&broker, "cold", 7..8);
}

#[test]
fn a_lost_manifest_is_rebuilt_from_the_store() {
    let bucket = Bucket::new();
    let mut broker = quick_deletion(tiered(broker(), &bucket)).start();
    let file = broker.data().join("cold-0/remote.manifest");
    write_cold(&broker, 0..10);
    for round in 1..3 {
        write_cold(&broker, round * 10..round * 10 + 10);
        broker.terminate();
        without_broker(&["log", "verify", broker.data().to_str().unwrap()]).success();
        if round == 1 {
            flip(&file, 70)
        } else {
            std::fs::remove_file(&file).unwrap()
        }
        broker = broker.restart();
        assert_eq!(offset(&broker, "cold", -2), 0);
        assert_has(&broker, "cold", 0..round * 10 + 10);
    }
    write_cold(&broker, 30..40);
    assert_has(&broker.restart(), "cold", 0..40);
}

#[test]
fn a_new_replica_copies_only_the_local_part_and_serves_everything() {
    let bucket = Bucket::new();
    let mut three = ThreeBrokers::start_with(|_, options| tiered(options, &bucket));
    cli(three.broker(1), "topic create cold --partitions 1 --replication-factor 1").success();
    fill(three.broker(1), "cold", 500);
    let (first, read) = (three.leader("cold"), "consume cold --format {key}");
    await_cold(three.broker(first), "cold");
    let uploaded = slices(&bucket);
    cli(three.broker(1), "partition move cold 0 --to 1,2,3").success();
    until("all are in sync", || three.partitions("cold")[0]["isr"].as_array().is_some_and(|isr| isr.len() == 3));
    assert!((1..=3).all(|id| segment_bytes(&three.data(id).join("cold-0")) < 10_000));
    three.kill(first);
    let other = three.broker(first % 3 + 1);
    until("another broker serves the history", || cli(other, read).out == lines(0..500));
    assert_eq!(slices(&bucket), uploaded);
    write(other, "cold", 0..1);
    until("the new leader uploads", || slices(&bucket).len() > uploaded.len());
}

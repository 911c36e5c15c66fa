//! Recovery from the bucket alone, and copies that run beside their original.

use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use harness::{files::copy_dir, requests::delete_records, wait::now_ms};
use rdkafka::{
    ClientConfig,
    producer::{BaseProducer, BaseRecord, Producer},
};

use super::setup::*;
use crate::{brokers::ThreeBrokers, program::parsed};

pub fn with_points(options: BrokerOptions, bucket: &Bucket) -> BrokerOptions {
    tiered(options, bucket).set("tidemark.remote.recovery.ms", "200")
}

fn status(broker: &Broker) -> serde_json::Value {
    parsed(&cli(broker, "store status --json").out)
}

pub fn await_point(broker: &Broker) {
    let now_ms = now_ms();
    until("there is a newer recovery point", || status(broker)["recovery_point_ms"].as_i64() > Some(now_ms));
}

/// Writes each number to two topics in one transaction, with an aborted one before it.
fn transact(broker: &Broker, committed: &AtomicUsize, stops: &AtomicBool) {
    const PATIENCE: Duration = Duration::from_secs(60);
    let mut config = ClientConfig::new();
    let producer: BaseProducer =
        config.set("bootstrap.servers", broker.kafka().to_string()).set("transactional.id", "t").create().unwrap();
    producer.init_transactions(PATIENCE).unwrap();
    let send = |value: &str| {
        producer.begin_transaction().unwrap();
        for topic in ["cold", "local"] {
            producer.send(BaseRecord::<str, _>::to(topic).payload(value)).unwrap();
        }
        producer.flush(PATIENCE).unwrap();
    };
    while !stops.load(SeqCst) && committed.load(SeqCst) < 300 {
        send("aborted");
        producer.abort_transaction(PATIENCE).unwrap();
        send(&committed.load(SeqCst).to_string());
        producer.commit_transaction(PATIENCE).unwrap();
        committed.fetch_add(1, SeqCst);
    }
}

#[test]
fn a_point_under_transactional_load_restores_whole_transactions_into_three_brokers() {
    let (bucket, committed, stops) = (Bucket::new(), AtomicUsize::new(0), AtomicBool::new(false));
    let old = with_points(broker(), &bucket).set("transaction.state.log.num.partitions", "1").start();
    let mut three = ThreeBrokers::start_with(|_, options| with_points(options, &bucket));
    std::thread::scope(|scope| {
        scope.spawn(|| transact(&old, &committed, &stops));
        until("ten transactions are in the store", || committed.load(SeqCst) >= 10 && offset(&old, "cold", -5) >= 40);
        await_point(&old);
        backup(three.broker(1), "restore --replication-factor 3", &bucket).success();
        stops.store(true, SeqCst);
    });
    drop(old);
    let leader = three.leader("cold");
    assert!(offset(three.broker(leader), "cold", LOCAL_START) >= 40);
    three.kill(leader);
    let new = three.broker(leader % 3 + 1);
    let count = cli(new, "consume local --read-committed").success().lines().count();
    assert!((10..=committed.into_inner()).contains(&count), "{count}");
    write(new, "cold", count..count + 1);
    assert_has(new, "cold --read-committed", 0..count + 1);
}

#[test]
fn a_cluster_survives_the_loss_of_all_disks_twice_and_then_frees_the_old_objects() {
    let bucket = Bucket::new();
    let mut cluster = with_points(broker(), &bucket).start();
    for first in [0, 10] {
        write_cold(&cluster, first..first + 10);
        assert_has(&cluster, "cold --queue workers --from earliest --max 5", first / 2..first / 2 + 5);
        cluster = cluster.restart();
        await_point(&cluster);
        cluster.kill();
        backup(&broker().start(), "restore", &bucket).fails_with("--remote");
        cluster = quick_deletion(with_points(broker(), &bucket)).start();
        backup(&cluster, "restore", &bucket).success();
        assert_has(&cluster, "cold", 0..first + 10);
        await_problem(&cluster, "store adopt");
        cli(&cluster, "store adopt --yes").success();
        cli(&cluster, "backup confirm").success();
        let own = status(&cluster)["generation"].as_str().unwrap().to_owned();
        until("the old points are gone", || {
            bucket.objects().keys().all(|name| !name.contains("points") || name.starts_with(&own))
        });
    }
    delete_records(&mut cluster.connect(), "cold", 20);
    until("the slices of all generations are gone", || slices(&bucket).is_empty());
    await_health(&cluster);
}

/// Lets a copy write, and then delete all that it knows of.
fn rehearse(copy: &Broker, original: Broker, bucket: &Bucket) {
    await_problem(copy, "store adopt");
    write_cold(&original, 10..20);
    let before = slices(bucket);
    write_cold(copy, 10..15);
    assert_has(copy, "cold", 0..15);
    delete_records(&mut copy.connect(), "cold", 15);
    until("the copy has deleted its own slices", || slices(bucket).len() <= before.len());
    write_cold(copy, 15..16);
    cli(copy, "topic delete cold").success();
    until("the copy has deleted its topic", || slices(bucket).len() <= before.len());
    assert_eq!(slices(bucket), before);
    let original = original.restart();
    assert_has(&original, "cold", 0..20);
    await_point(copy);
    write(&original, "later", 0..1);
    await_point(&original);
}

#[test]
fn a_rehearsal_from_the_bucket_or_from_a_copied_directory_cannot_harm_the_original() {
    for is_restored in [true, false] {
        let (bucket, dir) = (Bucket::new(), tempfile::tempdir().unwrap());
        let mut original = with_points(broker(), &bucket).start();
        write_cold(&original, 0..10);
        await_point(&original);
        if !is_restored {
            original.terminate();
            copy_dir(original.data(), dir.path());
            original = original.restart();
        }
        let copy = quick_deletion(with_points(broker(), &bucket)).data(dir.path()).start();
        if is_restored {
            backup(&copy, "restore", &bucket).success();
        }
        await_point(&copy);
        // The times of a bucket count whole seconds.
        let began_ms = now_ms();
        until("a second has passed", || now_ms() > began_ms + 1000);
        rehearse(&copy, original, &bucket);
        cli(&copy, "store adopt --yes").fails_with("may still be running");
        let next = with_points(broker(), &bucket).start();
        backup(&next, "restore", &bucket).success();
        assert_has(&next, "cold", 0..20);
    }
}

#[test]
fn the_image_of_a_disk_and_its_original_notice_each_other() {
    let (bucket, dir) = (Bucket::new(), tempfile::tempdir().unwrap());
    let original = quick_deletion(with_points(broker(), &bucket)).data(dir.path()).start();
    write_cold(&original, 0..10);
    // An image has the same directory, and a later start.
    let (before, claim) =
        (slices(&bucket), bucket.objects().into_keys().find(|name| name.contains("/brokers/")).unwrap());
    block_on(bucket.store().put(&claim, "1 0000000000000000\n".into())).unwrap();
    await_problem(&original, "store adopt");
    write_cold(&original, 10..20);
    delete_records(&mut original.connect(), "cold", 20);
    until("the newer slices are gone", || slices(&bucket).len() <= before.len());
    assert_eq!(slices(&bucket), before);
}

#[test]
fn an_original_that_was_quiet_or_returns_cancels_an_adoption_and_neither_cluster_loses_records() {
    for returns in [false, true] {
        let bucket = Bucket::new();
        let mut original = quick_deletion(with_points(broker(), &bucket)).start();
        write_cold(&original, 0..10);
        await_point(&original);
        if returns {
            original.kill();
        }
        let (before, copy) = (slices(&bucket), quick_deletion(with_points(broker(), &bucket)).start());
        backup(&copy, "restore", &bucket).success();
        cli(&copy, "store adopt --yes --force").success();
        if returns {
            original = original.restart();
        }
        for cluster in [&original, &copy] {
            await_problem(cluster, "store adopt");
            cli(cluster, "store adopt --yes").fails_with("has also used");
        }
        let (deleting, other) = if returns { (&original, &copy) } else { (&copy, &original) };
        write_cold(deleting, 10..15);
        delete_records(&mut deleting.connect(), "cold", 15);
        until("the cluster has deleted its own slices", || slices(&bucket).len() <= before.len());
        assert_eq!(slices(&bucket), before);
        assert_has(other, "cold", 0..10);
    }
}

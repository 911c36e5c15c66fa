//! Nothing in the store or on its way there is deleted without proof.

use harness::{
    block_on,
    bucket::Bucket,
    files::{copy_dir, flip},
    requests::delete_records,
};

use super::setup::*;
use crate::buckets::mock_bucket::MockBucket;
use crate::buckets::tiering::{
    recovery::{await_point, with_points},
    setup::{LOCAL_START, await_cold, await_health, quick_deletion, slices, tiered, write_cold},
};

fn write_slice(broker: &Broker, numbers: std::ops::Range<usize>) {
    write_old(broker, "cold", numbers.clone());
    until("the slice is uploaded", || offset(broker, "cold", -5) == numbers.end as i64 - 1);
}

fn paths(bucket: &Bucket) -> Vec<std::path::PathBuf> {
    slices(bucket).keys().map(|name| bucket.path().unwrap().join(name)).collect()
}

#[test]
fn missing_and_damaged_slices_are_uploaded_again_before_their_segments_go() {
    let bucket = Bucket::file();
    let broker = tiered(broker(), &bucket).start();
    cli(&broker, "topic create cold --config local.retention.bytes=-2").success();
    (0..30).for_each(|slice| write_slice(&broker, slice * 10..slice * 10 + 10));
    let before = slices(&bucket);
    flip(&paths(&bucket)[0], 100);
    paths(&bucket)[1..].iter().for_each(|path| std::fs::remove_file(path).unwrap());
    cli(&broker, "topic config unset cold local.retention.bytes").success();
    await_cold(&broker, "cold");
    assert_eq!(slices(&bucket), before);
    assert_has(&broker, "cold", 0..300);
    await_health(&broker);
}

#[test]
fn the_rest_of_a_lost_slice_gets_a_substitute_that_outlasts_sweeps_and_restarts() {
    let bucket = Bucket::file();
    let broker = quick_deletion(tiered(broker(), &bucket)).start();
    cli(&broker, "topic create cold --config local.retention.bytes=-2").success();
    write_slice(&broker, 0..100);
    delete_records(&mut broker.connect(), "cold", 40);
    std::fs::remove_file(&paths(&bucket)[0]).unwrap();
    until("a sweep has uploaded the rest", || slices(&bucket).len() == 1);
    cli(&broker, "topic config unset cold local.retention.bytes").success();
    await_cold(&broker, "cold");
    let broker = broker.restart();
    assert_eq!(offset(&broker, "cold", LOCAL_START), 100);
    assert_has(&broker, "cold", 40..100);
    await_health(&broker);
    delete_records(&mut broker.connect(), "cold", 100);
    until("the substitute is gone", || slices(&bucket).is_empty());
}

#[test]
fn a_restart_remembers_damage_until_the_object_is_back() {
    let bucket = Bucket::file();
    let broker = tiered(broker(), &bucket).start();
    write_cold(&broker, 0..10);
    flip(&paths(&bucket)[0], 65);
    harness::requests::fetch(&mut broker.connect(), "cold", 0);
    until("the metadata has the damage", || {
        let exported = block_on(async { broker.client().await.admin().export_metadata().await.unwrap() });
        String::from_utf8_lossy(&exported.metadata).contains("is damaged")
    });
    let broker = broker.restart();
    await_problem(&broker, "of cold-0 cannot be read from the store");
    flip(&paths(&bucket)[0], 65);
    await_health(&broker);
}

#[test]
fn an_older_image_deletes_newer_records_only_on_request() {
    let bucket = Bucket::file();
    let image = tempfile::tempdir().unwrap();
    let mut original = with_points(broker(), &bucket).start();
    write_cold(&original, 0..100);
    original.terminate();
    copy_dir(original.data(), image.path());
    let mut original = original.restart();
    write_cold(&original, 100..1500);
    write(&original, "later-cold", 0..20);
    await_cold(&original, "later-cold");
    write(&original, "plain", 0..30);
    await_point(&original);
    original.kill();
    let before = slices(&bucket);
    let points = format!("{}/{}/points", bucket.url(), &before.keys().next().unwrap()[..16]);

    let old = quick_deletion(with_points(broker(), &bucket)).data(image.path()).start();
    await_problem(&old, "store adopt");
    write_cold(&old, 5000..7000);
    for count in [1400, 20, 30] {
        says(&old, "store adopt", &format!("lacks {count} records"));
    }
    cli(&old, "store clean --yes").error();
    delete_records(&mut old.connect(), "cold", 100);
    says(&old, "store adopt", "this cluster has deleted 100 records");
    says(&old, "store adopt --yes", &points);
    await_problem(&old, "the store has records that this cluster lacks");
    let own_slices = || slices(&bucket).keys().filter(|name| !before.contains_key(*name)).count();
    cli(&old, "topic delete cold --permanently").success();
    until("the cluster has emptied its own folder", || own_slices() == 0);
    for (topic, count) in [("cold", 1500), ("later-cold", 20), ("plain", 30)] {
        cli(&old, &format!("topic restore {topic} --from {points} --as {topic}-2 --yes")).success();
        assert_has(&old, &format!("{topic}-2"), 0..count);
    }
    says(&old, "store clean --yes", "has deleted 1500 records");
    says(&old, "store clean", "no records");
    await_health(&old);
    assert_has(&old, "cold-2", 0..1500);
}

#[test]
fn tiered_records_return_after_a_short_retention_and_after_a_deletion() {
    let bucket = Bucket::file();
    let broker = tiered(broker(), &bucket).start();
    write_cold(&broker, 0..100);
    cli(&broker, "topic config set cold retention.ms=1").success();
    await_start(&broker, "cold", 100);
    cli(&broker, "topic restore cold --yes").success();
    write_cold(&broker, 100..200);
    cli(&broker, "topic delete cold").success();
    let broker = broker.restart();
    says(&broker, "topic restore cold --yes", "restored with 200 records");
    await_cold(&broker, "cold");
    assert_has(&broker, "cold", 0..200);
}

#[test]
fn a_flipped_bit_in_a_bucket_is_repaired_on_request_and_before_the_segments_go() {
    let cloud = MockBucket::start();
    let broker = tiered(broker(), &cloud.bucket).start();
    cli(&broker, "topic create cold --config local.retention.bytes=-2").success();
    write_slice(&broker, 0..100);
    let name = slices(&cloud.bucket).into_keys().next().unwrap();
    let damage = || {
        let store = cloud.bucket.store();
        block_on(async {
            let mut bytes = store.get(&name, None).await.unwrap().to_vec();
            bytes[100] ^= 1;
            store.put(&name, bytes.into()).await.unwrap();
        });
    };
    damage();
    says(&broker, "store repair", "slices read: 1, uploaded again: 1");
    says(&broker, "store repair", "uploaded again: 0");
    damage();
    cli(&broker, "topic config unset cold local.retention.bytes").success();
    await_cold(&broker, "cold");
    assert_has(&broker, "cold", 0..100);
}

#[test]
fn a_follower_uploads_its_last_copy_of_a_slice_before_it_takes_a_snapshot() {
    let bucket = Bucket::file();
    let mut three = ThreeBrokers::start_with(|_, options| tiered(options, &bucket));
    cli(three.broker(1), "topic create cold --replication-factor 3 --config local.retention.bytes=-2").success();
    let leader = three.leader("cold");
    let follower = leader % 3 + 1;
    write_slice(three.broker(leader), 0..100);
    write_slice(three.broker(leader), 100..200);
    three.stop(follower);
    cli(three.broker(leader), "topic config unset cold local.retention.bytes").success();
    for first in [200, 300] {
        write_cold(three.broker(leader), first..first + 100);
    }
    std::fs::remove_file(&paths(&bucket)[0]).unwrap();
    // Its own local retention must not be what saves the slice.
    three.change(follower, |options| options.set("log.retention.check.interval.ms", "300000"));
    three.start_again(&[follower]);
    until("the slice is back", || slices(&bucket).len() == 4);
    assert_has(three.broker(leader), "cold", 0..400);
}

//! Records that a broker cannot read cost a backup only these records, and no backup hides that.

use std::fs;

use harness::{files::files, now_ms, wait::TIMEOUT};
use serde_json::{Value, json};

use super::{
    deletions::in_both_formats,
    mock_bucket::MockBucket,
    patience::start,
    tiering::setup::*,
    watched::{add, filled, flip, named, records, restored, run},
};

fn gap(topic: &str, start: i64, end: i64) -> Value {
    json!({"topic": topic, "partition": 0, "start": start, "end": end})
}

fn await_point(broker: &Broker) {
    let now_ms = now_ms();
    until("there is a newer point", || {
        cli(broker, "store status --json").json()["recovery_point_ms"].as_i64() > Some(now_ms)
    });
}

/// Changes one bit of a record of `t-0` on the broker's disk. Returns a function that repairs it.
fn damage(broker: &Broker, value: &str) -> impl FnOnce() + use<> {
    let segment = files(&broker.data().join("t-0"), ".log").remove(0);
    let place = fs::read(&segment).unwrap().windows(value.len()).position(|bytes| bytes == value.as_bytes()).unwrap();
    harness::flip(&segment, place);
    move || harness::flip(&segment, place)
}

#[test]
fn verify_reads_the_slices_and_an_archived_one_counts_as_damaged() {
    let cloud = MockBucket::start();
    let bucket = &cloud.bucket;
    let old = tiered(broker(), bucket).set("tidemark.remote.recovery.ms", "200").start();
    (0..2).for_each(|number| write_cold(&old, number..number + 1));
    await_point(&old);
    run(bucket, &old, "verify URL").success();
    let name = slices(bucket).into_keys().next().unwrap();
    let intact = block_on(bucket.store().get(&name, None)).unwrap();
    // The bits are in a base offset, in a record and in the footer.
    for place in [7, 65, intact.len() - 20] {
        let mut bytes = intact.to_vec();
        bytes[place] ^= 1;
        block_on(bucket.store().put(&name, bytes.into())).unwrap();
        run(bucket, &old, "verify URL").fails_with(&format!("{name} is damaged"));
    }
    assert!(run(bucket, &old, "verify URL --quick").success().contains("were not read"));
    cloud.refuse("GET", &name, "403 InvalidObjectState");
    run(bucket, &old, "verify URL").fails_with(&format!("{name} is archived"));
    assert_eq!(
        run(&Bucket::file(), &old, "create URL --json --store-wait 30s").json()["unreadable"],
        json!([gap("cold", 0, 1)])
    );
    await_problem(&old, "offsets 0 to 0 of cold-0");
}

#[test]
fn a_backup_passes_over_bad_slices_and_a_later_one_copies_them() {
    in_both_formats(|backups, place| {
        let store = Bucket::file();
        let old = tiered(broker(), &store).start();
        (0..4).for_each(|number| write_cold(&old, number..number + 1));
        write(&old, "other", 0..5);
        let names = Vec::from_iter(slices(&store).into_keys());
        let flip_two = || [&names[0], &names[2]].into_iter().for_each(|name| flip(&store, name));
        flip_two();
        let create = format!("create {place} --json --store-wait 20s");
        for is_first in [true, false] {
            let created = run(backups, &old, &create);
            assert_eq!(created.json()["unreadable"], json!([gap("cold", 0, 1), gap("cold", 2, 3)]), "{created:?}");
            assert_eq!(created.json()["copied_bytes"] != 0, is_first);
            assert!(!created.err.contains("waits"), "the broker's report of damage is recognised: {created:?}");
            created.fails_with("lacks offsets 2 to 2 of partition cold-0");
        }
        run(backups, &old, &format!("verify {place}")).fails_with("is incomplete");
        let new = broker().start();
        assert!(run(backups, &new, &format!("restore {place}")).err.contains("lacks offsets 0 to 0"));
        assert_eq!(cli(&new, "consume cold").out, "1\n3\n");
        assert_has(&new, "other", 0..5);
        flip_two();
        assert_has(&old, "cold", 0..4);
        run(backups, &old, &create).success();
        let new = broker().start();
        run(backups, &new, &format!("restore {place}")).success();
        assert_has(&new, "cold", 0..4);
    });
}

#[test]
fn keep_spares_the_backups_with_records_that_are_damaged_now() {
    in_both_formats(|backups, place| {
        let old = filled(1);
        harness::topics::write(&old, 0, &["precious", "last"]);
        let expected = records(&old);
        let create = |flags| run(backups, &old, &format!("create {place} {flags}"));
        (0..2).for_each(|_| drop(create("").success()));
        let repair = damage(&old, "precious");
        create("").success();
        // Without its base, the next backup must read everything again.
        flip(backups, "000003.manifest");
        create("--keep 1").fails_with("backup 1 and all later ones stay");
        create("--keep 1").fails_with("lacks offsets 1 to 1 of partition t-0");
        assert_eq!(restored(backups, &format!("{place} --backup 2")), expected);
        repair();
        create("--keep 1").success();
        assert_eq!(run(backups, &old, &format!("verify {place}")).success().lines().count(), 1);
        assert_eq!(restored(backups, place), expected);
    });
}

#[test]
fn a_backup_waits_for_the_store_of_the_broker_and_then_goes_on_without_it() {
    let cloud = MockBucket::start();
    let old = tiered(broker(), &cloud.bucket).start();
    write_cold(&old, 0..3);
    cloud.refuse("GET", "range: ", "503 SlowDown");
    let backups = Bucket::file();
    run(&backups, &old, "create URL --store-wait 0s").fails_with("lacks offsets 0 to 2 of partition cold-0");
    let mut waiting = start(&backups, &old, "backup create URL");
    waiting.await_text("waits for the broker's store, because old records cannot be read from the store");
    cloud.heal();
    assert!(waiting.wait(TIMEOUT).success());
}

#[test]
fn recovery_points_go_on_around_damage_and_keep_the_last_one_without_it() {
    let bucket = Bucket::file();
    let options = || quick_deletion(tiered(broker(), &bucket)).set("tidemark.remote.recovery.ms", "100");
    let mut first = options().start();
    harness::topics::create(&first, 1);
    harness::topics::write(&first, 0, &["first", "precious"]);
    await_point(&first);
    first.terminate();
    drop(damage(&first, "precious"));
    // While its packs are away, the next point must read everything again.
    let whole = named(&bucket, ".manifest").pop().unwrap();
    named(&bucket, "packs/").iter().for_each(|name| block_on(bucket.store().delete(name)).unwrap());
    let second = options().data(first.data()).start();
    add(&second, 1, "after");
    await_problem(&second, "incomplete points with all readable records are written");
    write(&second, "other", 0..3);
    until("a later point has the new topic", || run(&bucket, &second, "list URL --json").out.contains("\"topics\":2"));
    assert!(bucket.objects().contains_key(&whole));
    let new = broker().start();
    run(&bucket, &new, "restore URL");
    assert_eq!(cli(&new, "consume t").out, "first\nafter 0\n");
}

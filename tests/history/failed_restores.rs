//! A restore that cannot finish says so first, and costs no record.

use harness::{
    block_on,
    files::{files, flip},
    now_ms,
    requests::produce,
    topics::batch,
    wait::TIMEOUT,
};
use tidemark_client::wire::backup::RestoreAppendRequest;
use tidemark_operations::backup::one_topic::Inventory;
use tidemark_record::{BatchBuilder, BatchHeader, Compression};

use super::setup::*;
use crate::{
    buckets::{
        mock_bucket::MockBucket,
        tiering::setup::{tiered, write_cold},
    },
    program,
};

#[test]
fn the_sources_of_a_restore_that_was_given_up_get_another_day_and_their_room() {
    let clock = tempfile::NamedTempFile::new().unwrap();
    let mut first = with_orders(forever(broker()).environment("TIDEMARK_TEST_CLOCK", clock.path()), "");
    cli(&first, "topic delete orders").success();
    begin_restore(&first, "orders");
    cli(&first, "topic delete recent").success();
    first.terminate();
    std::fs::write(clock.path(), (30 * 3_600_000).to_string()).unwrap();
    let mut first = first.restart();
    until("the day is over", || !cli(&first, "topic list --deleted").success().contains("recent"));
    cli(&first, "topic delete orders").success();
    says(&first, "topic list --deleted", "orders (an unfinished restore)");
    first.kill();

    let options = || broker().environment("TIDEMARK_TEST_CLOCK", clock.path()).data(first.data());
    let mut full = options().set("tidemark.disk.reserve.bytes", &(1_u64 << 60).to_string()).start();
    cli(&full, "topic restore orders --yes").fails_with("free bytes on broker 1, which has 0 above its reserve");
    full.kill();
    let broker = options().start();
    await_retention(&broker, 1);
    says(&broker, "topic restore orders --yes", "restored with 300 records");
}

#[test]
fn the_present_topic_stays_open_while_the_store_is_away() {
    let cloud = MockBucket::start();
    let broker = tiered(broker(), &cloud.bucket).start();
    write_cold(&broker, 0..100);
    cli(&broker, "topic config set cold retention.ms=1").success();
    await_start(&broker, "cold", 100);
    cli(&broker, "topic config set cold retention.ms=-1 local.retention.bytes=-2").success();
    write(&broker, "cold", 100..110);
    let broker = broker.restart();
    cloud.refuse("GET", "", "503 SlowDown");
    cli(&broker, "topic restore cold --replace --yes --store-wait 1s").fails_with("cannot serve the request now");
    assert_has(&broker, "cold", 100..110);
    let mut waiting = program::start(&format!("topic restore cold --replace --yes --bootstrap {}", broker.kafka()));
    waiting.await_text("waits for the broker's store");
    assert_has(&broker, "cold", 100..110);
    cloud.heal();
    assert!(waiting.wait(TIMEOUT).success());
    assert_has(&broker, "cold", 0..110);
}

#[test]
fn a_damaged_backup_leaves_the_present_topic_alone_and_gives_the_rest_on_request() {
    let broker = with_orders(forever(broker()), "");
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let places = [dirs[0].path().display().to_string(), format!("file://{}", dirs[1].path().display())];
    cli(&broker, "topic delete recent").success();
    for end in [300, 310] {
        places.iter().for_each(|place| drop(cli(&broker, &format!("backup create {place}")).success()));
        write(&broker, "orders", end..end + 10);
    }
    flip(&files(&dirs[0].path().join("data"), "log")[0], 1000);
    let packs = std::fs::read_dir(dirs[1].path().join("packs")).unwrap().map(|entry| entry.unwrap().path());
    flip(&packs.min().unwrap(), 1000);
    for (number, place) in places.iter().enumerate() {
        cli(&broker, &format!("topic restore orders --from {place} --replace --yes")).fails_with("--force");
        assert_has(&broker, "orders", 0..320);
        let forced = cli(&broker, &format!("topic restore orders --from {place} --as rest-{number} --yes --force"));
        assert!(forced.err.contains("offsets 0 to 299 of partition 0 cannot be restored"), "{forced:?}");
        assert!(forced.success().contains("restored with 10 records"));
        assert_has(&broker, &format!("rest-{number} --from 300"), 300..310);
    }
}

#[test]
fn a_restore_says_that_a_broker_has_left_with_what_it_had_set_aside() {
    let mut three = ThreeBrokers::start_with(|_, options| forever(eager(options)));
    three.run(&["topic", "create", "orders", "--replication-factor", "3"]).success();
    let leader = three.leader("orders");
    let other = leader % 3 + 1;
    three.write(leader, "orders", 0..100);
    cli(three.broker(leader), "topic config set orders retention.ms=1").success();
    await_start(three.broker(leader), "orders", 100);
    cli(three.broker(leader), &format!("partition move orders --to {other}")).success();
    says(three.broker(other), &format!("cluster drain {leader} --dry-run"), "has 100 deleted records of topic orders");
    three.write(other, "orders", 100..110);
    await_start(three.broker(other), "orders", 110);
    three.kill(leader);
    std::fs::remove_dir_all(three.data(leader)).unwrap();
    three.start_again(&[leader]);
    cli(three.broker(other), "topic restore orders --yes").fails_with(&format!("broker {leader} has since left"));
    says(three.broker(other), "topic restore orders --yes --force", "restored with 10 records");
}

#[test]
fn a_second_restore_adds_what_a_forced_one_had_to_leave_out() {
    let broker = forever(broker()).start();
    cli(&broker, "topic create orders").success();
    (0..3).for_each(|batch| write_old(&broker, "orders", batch * 100..batch * 100 + 100));
    let dir = tempfile::tempdir().unwrap();
    let place = format!("file://{}", dir.path().display());
    cli(&broker, &format!("backup create {place}")).success();
    let pack = std::fs::read_dir(dir.path().join("packs")).unwrap().next().unwrap().unwrap().path();
    cli(&broker, "topic delete orders").success();
    let restore = format!("topic restore orders --from {place} --yes");

    flip(&pack, 100);
    says(&broker, &format!("{restore} --force"), "restored with 200 records");
    assert_has(&broker, "orders", 100..300);
    assert_eq!(offset(&broker, "orders", -2), 100);
    write(&broker, "orders", 300..310);
    assert_has(&broker, "orders --group billing --max 205", 100..305);
    says(&broker, &format!("{restore} --force"), "was restored with gaps");
    flip(&pack, 100);
    says(&broker, &format!("{restore} --replace"), "which stay at their offsets");
    assert_has(&broker, "orders", 0..310);
    assert_has(&broker, "orders --group billing --max 5", 305..310);
    says(&broker, &restore, "already restored");
}

#[test]
fn an_unfinished_restore_that_has_the_last_copy_is_deleted_only_by_force() {
    let mut first = with_orders(forever(broker()), "");
    cli(&first, "topic delete orders").success();
    begin_restore(&first, "orders");
    block_on(async {
        let admin = first.client().await.admin();
        let inventory = Inventory::query(&admin, None).await.unwrap();
        let topic = inventory.topics.values().find(|one| one.topic.deleted_ms == 0).unwrap();
        let records = batch(Compression::None, (0..300).map(|number| (now_ms(), number.to_string())));
        let request = RestoreAppendRequest {
            backup_id: inventory.origin_of("orders").unwrap().restore_id,
            topic_id: topic.topic.id,
            records,
            start_offset: -1,
            ..Default::default()
        };
        admin.restore_append("orders", &request).await.unwrap();
    });
    first.kill();
    let full = broker().data(first.data()).set("tidemark.disk.reserve.bytes", &(1_u64 << 60).to_string()).start();
    until("the source has given way", || cli(&full, "topic delete orders --dry-run").code == Some(1));
    cli(&full, "topic delete orders").fails_with("has the last copy of up to 300 records");
    cli(&full, "topic delete orders --force").success();
}

#[test]
fn a_missing_partition_is_added_later_unless_new_records_have_its_offsets() {
    let mut three = ThreeBrokers::start_with(|_, options| forever(eager(options)));
    cli(three.broker(1), "topic create orders --replication-factor 1").success();
    cli(three.broker(1), "partition move orders --to 3").success();
    write_old(three.broker(3), "orders", 0..100);
    cli(three.broker(1), "topic delete orders").success();
    says(three.broker(3), "topic list --deleted", "100 records");
    three.stop(3);
    for name in ["idle", "busy"] {
        says(three.broker(1), &format!("topic restore orders --as {name} --yes --force"), "may lack records");
    }
    write(three.broker(1), "busy", 500..520);
    three.start_again(&[3]);
    until("broker 3 answers", || cli(three.broker(1), "topic restore orders --as idle --replace").code == Some(0));
    cli(three.broker(1), "topic restore orders --as idle --replace --yes").success();
    assert_has(three.broker(1), "idle", 0..100);
    cli(three.broker(1), "topic restore orders --as busy --replace --yes").fails_with("20 new records of topic busy");
    assert_has(three.broker(1), "busy", 500..520);
}

#[test]
fn a_damaged_pack_cannot_confirm_the_offsets_of_a_compacted_topic() {
    let broker = forever(broker()).set("log.cleaner.backoff.ms", "100").start();
    let settings = "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0";
    cli(&broker, &format!("topic create keys {settings}")).success();
    let mut keys = ["a", "b", "b", "b", "c", "c", "c"].into_iter().chain(std::iter::repeat("z"));
    until("compaction has left gaps", || {
        // Without a producer id, compaction leaves no empty batches.
        let mut builder = BatchBuilder::new();
        builder.append_plain(now_ms(), keys.next().map(str::as_bytes), Some(b"1"));
        assert_eq!(produce(&mut broker.connect(), "keys", -1, builder.build().unwrap()).error_code, 0);
        offset(&broker, "keys", -1) > 9
            && cli(&broker, "consume keys --from earliest --to 7").success().lines().count() == 3
    });
    let dir = tempfile::tempdir().unwrap();
    let place = format!("file://{}", dir.path().display());
    cli(&broker, &format!("backup create {place}")).success();
    let pack = std::fs::read_dir(dir.path().join("packs")).unwrap().next().unwrap().unwrap().path();
    let mut bytes = std::fs::read(&pack).unwrap();
    let second = BatchHeader::parse(&bytes).unwrap().size_in_bytes();
    assert_eq!(bytes[second + 7], 3);
    bytes[second + 7] = 2;
    std::fs::write(&pack, bytes).unwrap();
    let restore = format!("topic restore keys --from {place} --replace --yes");
    cli(&broker, &restore).fails_with("may be at wrong offsets");
    says(&broker, &format!("{restore} --force"), "may be at wrong offsets");
}

//! What `status` and `verify` say about a relayed copy, and where a flow begins.

use serde_json::json;
use tidemark_client::ProducerConfig;

use super::{
    cluster::{block_on, numbered, send, until},
    setup::{Setup, start, stop},
};

#[test]
fn status_shows_an_open_transaction_an_exit_and_a_deleted_source() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 1, &[]);
    let open = source.producer(ProducerConfig { transactional_id: Some("t".to_owned()), ..ProducerConfig::default() });
    block_on(open.begin()).unwrap();
    send(&open, [numbered("t", 0, 0)]);
    source.write("t", 0, 1..501);
    let mirror = setup.mirror("");
    until("the records count as lag", || setup.status(copy)["lag_records"] == 501);
    until("the cause is shown", || setup.status(copy)["state"] == "stalled");
    assert!(setup.status(copy)["trouble"].to_string().contains("a transaction is open at offset 0"));
    block_on(open.commit()).unwrap();
    target.await_numbers(copy, 0, 0..501);
    until("the copy follows again", || setup.status(copy)["state"] == "mirroring");
    stop(mirror);
    assert_eq!(setup.status(copy)["state"], "waiting");
    let _mirror = setup.mirror("");
    until("the copy is fed", || setup.status(copy)["state"] == "mirroring");
    source.delete("t");
    until("the deletion is shown", || setup.status(copy)["reason"].to_string().contains("was deleted"));
}

#[test]
fn records_that_the_target_deletes_are_announced_and_named() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 1, &[]);
    source.send((0..10).map(|number| numbered("t", 0, number).timestamp_ms(1_700_000_000_000)));
    let mirror = setup.mirror("");
    mirror.await_text("will delete records of the copy");
    target.await_numbers(copy, 0, 0..10);
    target.delete_records(copy, 10);
    assert_eq!(setup.status(copy)["deleted"], json!([{ "partition": 0, "from": 0, "to": 10 }]));
    let lost =
        json!([{ "topic": copy, "partition": 0, "side": "source", "from": 0, "to": 10, "cause": "deleted_at_target" }]);
    assert_eq!((setup.verify().code, &setup.verify().json()["one_sided"]), (Some(1), &lost));
    source.delete_records("t", 10);
    setup.verify().success();
    until("the loss is over", || setup.status(copy)["deleted"] == json!([]));
}

#[test]
fn verify_finds_foreign_records_after_the_last_copied_one_and_names_those_before_the_first() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 2, &[]);
    target.create(copy, 2, &[]);
    source.write("t", 0, 0..10);
    target.write(copy, 0, 100..103);
    let _mirror = setup.mirror("");
    let earlier =
        json!([{ "topic": copy, "partition": 0, "side": "copy", "from": 0, "to": 3, "cause": "before_start" }]);
    assert_eq!(setup.await_equal()["one_sided"], earlier);
    (0..2).for_each(|partition| target.write(copy, partition, 200..201));
    let found = setup.verify();
    assert_eq!((found.code, found.json()["differences"].as_array().unwrap().len()), (Some(1), 2), "{found:?}");
}

#[test]
fn latest_skips_nothing_of_later_partitions_and_topics_and_a_group_at_0_is_copied() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 2, &[]);
    source.write("t", 0, 0..10);
    source.commit("t", "t", 1, 0);
    let lines = "{a}.consumer.auto.offset.reset=latest\nsync.group.offsets.enabled=true";
    let mirror = setup.mirror(lines);
    until("the group has its offset in the empty partition", || target.committed("t", copy, 1) == Some(0));
    // The mirror must not see the new partition and topic before their records.
    mirror.signal(rustix::process::Signal::STOP);
    block_on(source.admin.create_partitions("t", 3, false)).unwrap();
    source.create("t2", 1, &[]);
    source.write("t", 2, 0..5);
    source.write("t2", 0, 0..5);
    mirror.signal(rustix::process::Signal::CONT);
    target.await_numbers(copy, 2, 0..5);
    target.await_numbers("a-t.t2", 0, 0..5);
    stop(mirror);
    block_on(source.admin.create_partitions("t", 4, false)).unwrap();
    source.write("t", 3, 0..5);
    let _mirror = setup.mirror(lines);
    target.await_numbers(copy, 3, 0..5);
    assert_eq!(target.records(copy, 0), []);
}

#[test]
fn the_lag_metric_grows_while_the_target_is_unreachable() {
    let mut setup = Setup::start();
    setup.source.create("t", 1, &[]);
    setup.source.write("t", 0, 0..10);
    let mirror = start(&["mirror", "run", &setup.file(""), "--metrics", "127.0.0.1:0"]);
    setup.await_equal();
    setup.brokers[1].kill();
    setup.source.write("t", 0, 10..20);
    let address = |line: &str| line.split_once("http://")?.1.split('/').next()?.parse().ok();
    let address = mirror.await_line(harness::wait::TIMEOUT, address).unwrap();
    until("the lag is current", || {
        let page = String::from_utf8(harness::http::Http::connect(address).get("/metrics").body).unwrap();
        page.lines().any(|line| line.contains("lag_records{") && line.ends_with("} 10.0"))
    });
}

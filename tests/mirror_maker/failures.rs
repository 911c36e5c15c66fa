//! Crashes, competing processes, rejected records, and sources that lose records.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use harness::{copy_dir, wait::TIMEOUT};
use serde_json::json;
use tidemark_client::{ClientConfig, ProducerConfig, admin::OffsetSpec};

use super::{
    cluster::{Cluster, block_on, numbered, send, until},
    setup::{Setup, broker_options, start, stop, tidemark},
};
use crate::brokers::ThreeBrokers;

/// The end of partition 0 including uncommitted records.
fn log_end(cluster: &Cluster, topic: &str) -> i64 {
    block_on(cluster.client.list_offset(topic, 0, OffsetSpec::Latest)).map_or(0, |listed| listed.offset.unwrap())
}

fn survive_kills(kills: usize) {
    let mut setup = Setup::start();
    let (source, target, copy) = (setup.source.clone(), setup.target.clone(), setup.copy.clone());
    source.create("t", 2, &[]);
    let (producer, is_done) = (source.producer(ProducerConfig::default()), AtomicBool::new(false));
    // With a long commit interval, most kills hit an open transaction.
    let lines = "tidemark.commit.interval.ms=400\nsession.timeout.ms=2000";
    let mut mirror = setup.mirror(lines);
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let (mut written, deadline) = (0, std::time::Instant::now() + TIMEOUT * (4 + kills as u32 / 10));
            while !is_done.load(Ordering::Relaxed) && std::time::Instant::now() < deadline {
                send(
                    &producer,
                    (written..written + 10).flat_map(|number| [0, 1].map(|index| numbered("t", index, number))),
                );
                written += 10;
                std::thread::sleep(Duration::from_millis(20));
            }
            written
        });
        for kill in 0..kills {
            for _ in 0..3 {
                let before = log_end(&target, &copy);
                until("the mirror writes", || log_end(&target, &copy) > before + 5);
            }
            if kill % 2 == 0 {
                mirror.signal(rustix::process::Signal::KILL);
                mirror = setup.mirror(lines);
            } else {
                let mut broker = setup.brokers.remove(0);
                broker.kill();
                setup.brokers.push(broker.restart_in_place());
            }
        }
        is_done.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    setup.await_equal();
    (0..2).for_each(|partition| drop(target.await_numbers(&copy, partition, 0..written)));
}

#[test]
fn every_record_arrives_once_while_the_mirror_and_both_brokers_are_killed() {
    survive_kills(5);
}

#[test]
#[ignore = "takes minutes"]
fn every_record_arrives_once_through_many_kills() {
    survive_kills(100);
}

#[test]
fn older_processes_stand_by_and_take_over_when_the_newest_dies() {
    let setup = Setup::start();
    setup.source.create("t", 1, &[]);
    let mut mirrors = Vec::new();
    for end in [10, 20, 30] {
        mirrors.push(setup.mirror("session.timeout.ms=2000"));
        setup.source.write("t", 0, end - 10..end);
        setup.target.await_numbers(&setup.copy, 0, 0..end);
    }
    mirrors[..2].iter().for_each(|mirror| mirror.await_text("on standby"));
    mirrors.pop();
    setup.source.write("t", 0, 30..40);
    setup.target.await_numbers(&setup.copy, 0, 0..40);
}

#[test]
fn a_rejected_record_pauses_only_its_partition_and_is_not_skipped() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 2, &[]);
    target.create(copy, 2, &[("max.message.bytes", "2000")]);
    source.send((0..1000).map(|number| numbered("t", 0, number).value(vec![0; if number == 900 { 5000 } else { 10 }])));
    let _mirror = setup.mirror("sync.topic.configs.enabled=false");
    target.await_numbers(copy, 0, 0..900);
    until("status names the cause", || setup.status(copy)["trouble"].to_string().contains("MESSAGE_TOO_LARGE"));
    assert_eq!(setup.status(copy)["lag_records"], 100);
    source.write("t", 1, 0..10);
    target.await_numbers(copy, 1, 0..10);
    target.set(copy, "max.message.bytes", None);
    target.await_numbers(copy, 0, 0..1000);
}

#[test]
fn records_that_the_source_deleted_are_declared_as_a_gap() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 1, &[]);
    source.write("t", 0, 0..10);
    let mirror = setup.mirror("");
    setup.await_equal();
    stop(mirror);
    source.write("t", 0, 10..50);
    source.delete_records("t", 30);
    let mirror = start(&["mirror", "run", &setup.file(""), "--metrics", "127.0.0.1:0"]);
    mirror.await_text("deleted records before they were copied");
    target.await_numbers(copy, 0, (0..10).chain(30..50));
    assert_eq!(setup.await_equal()["gaps"], json!([{ "topic": copy, "partition": 0, "from": 10, "to": 30 }]));
    assert_eq!(setup.status(copy)["gaps"][0]["to"], 30);
    let address =
        mirror.await_line(TIMEOUT, |line| line.split_once("http://")?.1.split('/').next()?.parse().ok()).unwrap();
    let labels = r#"{source="a-t",target="b-t",topic="a-t.t",partition="0"} 20"#;
    for name in ["gap_offsets", "record_count"] {
        until(name, || {
            let page = String::from_utf8(harness::http::Http::connect(address).get("/metrics").body).unwrap();
            page.lines().any(|line| line.contains(name) && line.contains(labels))
        });
    }
}

#[test]
fn a_recreated_source_stops_the_copy_until_the_copy_is_deleted() {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    source.create("t", 1, &[]);
    source.write("t", 0, 0..10);
    let _mirror = setup.mirror("");
    setup.await_equal();
    source.delete("t");
    source.create("t", 1, &[]);
    source.write("t", 0, 100..130);
    until("the copy has stopped", || setup.status(copy)["reason"].to_string().contains("created again"));
    assert_eq!(setup.verify().code, Some(1));
    target.await_numbers(copy, 0, 0..10);
    target.delete(copy);
    target.await_numbers(copy, 0, 100..130);
}

#[test]
fn a_source_that_lost_copied_records_stops_the_copy() {
    let mut setup = Setup::start();
    let backup = setup.dir.path().join("backup");
    let restart_source = |setup: &mut Setup, meanwhile: &dyn Fn(&std::path::Path)| {
        let mut broker = setup.brokers.remove(0);
        broker.terminate();
        meanwhile(broker.data());
        setup.brokers.insert(0, broker.restart_in_place());
    };
    setup.source.create("t", 1, &[]);
    setup.source.write("t", 0, 0..10);
    restart_source(&mut setup, &|data| copy_dir(data, &backup));
    setup.source.write("t", 0, 10..20);
    let mirror = setup.mirror("");
    setup.await_equal();
    stop(mirror);
    restart_source(&mut setup, &|data| {
        std::fs::remove_dir_all(data).unwrap();
        copy_dir(&backup, data);
    });
    // The log grows past the position again in a newer leader epoch, as after an unclean election.
    setup.source.write("t", 0, 100..101);
    restart_source(&mut setup, &|_| ());
    setup.source.write("t", 0, 101..130);
    let _mirror = setup.mirror("");
    until("the copy has stopped", || setup.status(&setup.copy)["reason"].to_string().contains("lost its records"));
    setup.target.await_numbers(&setup.copy, 0, 0..20);
}

#[test]
fn flows_into_and_out_of_a_cluster_continue_after_a_leader_is_killed() {
    let mut three = ThreeBrokers::start_with(|_, options| options.set("transaction.state.log.num.partitions", "1"));
    let single = broker_options().start();
    let cluster = Cluster::connect(ClientConfig::new(three.all_running().map(|broker| broker.kafka().to_string())));
    let setup = Setup::between(&Cluster::at(single.kafka()), &cluster, "t");
    until("all brokers are up", || block_on(cluster.admin.describe_cluster()).unwrap().brokers.len() == 3);
    three.run(&["topic", "create", "t", "--partitions", "3", "--replication-factor", "3"]).success();
    setup.source.create("t", 3, &[]);
    let _mirror = setup.mirror("{b}->{a}.enabled=true\n{a}->{b}.replication.factor=3\nsession.timeout.ms=2000");
    for end in [100, 200] {
        for (from, to, copy) in [(&setup.source, &cluster, "a-t.t"), (&cluster, &setup.source, "b-t.t")] {
            (0..3).for_each(|partition| from.write("t", partition, end - 100..end));
            (0..3).for_each(|partition| drop(to.await_numbers(copy, partition, 0..end)));
        }
        if end == 100 {
            three.kill(three.leader("a-t.t"));
        }
    }
}

#[test]
fn held_records_are_released_once_the_bandwidth_limit_lets_them_be_copied() {
    let brokers = [broker_options().set("log.retention.check.interval.ms", "100").start(), broker_options().start()];
    let setup = Setup::between(&Cluster::at(brokers[0].kafka()), &Cluster::at(brokers[1].kafka()), "t");
    let Setup { source, target, copy, .. } = &setup;
    let log_start = || block_on(source.client.list_offset("t", 0, OffsetSpec::Earliest)).unwrap().offset.unwrap();
    source.create("t", 1, &[("tidemark.hold.until.mirrored", "true"), ("retention.ms", "1")]);
    source.write("t", 0, 0..100);
    let _mirror = start(&["mirror", "run", &setup.file("config.properties.exclude=retention.ms"), "--bandwidth", "1"]);
    until("the first records are released", || log_start() == 100);
    source.write("t", 0, 100..200);
    until("status shows the backlog", || setup.status(copy)["lag_records"].as_i64() > Some(0));
    assert_eq!((log_start(), target.records(copy, 0).len()), (100, 100));
    tidemark(&["mirror", "limit", "none", "--to", &target.address]).success();
    target.await_numbers(copy, 0, 0..200);
    until("all records are released", || log_start() == 200);
}

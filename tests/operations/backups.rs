//! A backup under load is one consistent state of its cluster.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
};

use harness::{Broker, until, wait::TIMEOUT};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer},
};

use super::setup::*;
use crate::{brokers::ThreeBrokers, devices::setup::get, program::start};

/// Each transaction writes its number to three partitions, and commits it as an offset. Every third is aborted. The loop
/// ends when nobody else holds the counter, and the last number is returned.
fn transact(bootstrap: &str, last: &Arc<AtomicI64>) -> i64 {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap);
    let group: BaseConsumer = config.clone().set("group.id", "billing").create().unwrap();
    let producer: ThreadedProducer<DefaultProducerContext> = config.set("transactional.id", "till").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    while Arc::strong_count(last) > 1 {
        let (number, mut offsets) = (last.load(Relaxed) + 1, TopicPartitionList::new());
        producer.begin_transaction().unwrap();
        for partition in 0..3 {
            producer.send(BaseRecord::to("orders").partition(partition).key("k").payload(&number.to_string())).unwrap();
        }
        offsets.add_partition_offset("orders", 0, Offset::Offset(number)).unwrap();
        producer.send_offsets_to_transaction(&offsets, &group.group_metadata().unwrap(), TIMEOUT).unwrap();
        producer.flush(TIMEOUT).unwrap();
        if number % 3 == 0 { producer.abort_transaction(TIMEOUT) } else { producer.commit_transaction(TIMEOUT) }
            .unwrap();
        last.store(number, Relaxed);
    }
    last.load(Relaxed)
}

fn assert_consistent(old: &Broker, new: &Broker, finished_before: i64) {
    let position = cli(new, "group describe billing --json").json()["partitions"][0]["offset"].as_i64().unwrap();
    assert!(position >= finished_before - 1);
    let committed: String =
        (1..=position).filter(|number| number % 3 != 0).map(|number| format!("{number}\n")).collect();
    let counted = new.http().map(|_| get(new, "streams/orders/records:count?buckets=1").json());
    assert!(counted.is_none_or(|own| own["exact"] == false || own["counts"][0] == 3 * committed.lines().count()));
    for partition in 0..3 {
        let read = |broker, flag| cli(broker, &format!("consume orders --partition {partition} {flag}")).success();
        assert!(read(old, "--json").starts_with(&read(new, "--json")));
        // No transaction is left open, or it would hide this record.
        cli(new, &format!("produce orders later --partition {partition}")).success();
        assert_eq!(read(new, "--read-committed"), format!("{committed}later\n"));
    }
}

#[test]
fn backups_under_load_restore_whole_transactions_at_the_same_offsets() {
    let (mut old, backups, mut finished) = (ThreeBrokers::start(), Backups::new(), vec![0]);
    cli(old.broker(1), "topic create orders --partitions 3 --replication-factor 3").success();
    let mut create_under_load = |broker: &Broker, count, first| {
        let last = Arc::new(AtomicI64::new(first));
        let (bootstrap, counter) = (broker.kafka().to_string(), last.clone());
        let load = std::thread::spawn(move || transact(&bootstrap, &counter));
        for _ in 0..count {
            let before = last.load(Relaxed);
            until("transactions are committed", || last.load(Relaxed) > before + 5);
            finished.push(last.load(Relaxed));
            backups.run(broker, "create").success();
        }
        drop(last);
        load.join().unwrap()
    };
    let last = create_under_load(old.broker(1), 3, 0);
    // The producer is replaced, because librdkafka 2.16 can hang when its group coordinator leaves (its issue 5511).
    old.stop(3);
    create_under_load(old.broker(1), 1, last);
    for number in [1, 2, 3] {
        assert_consistent(old.broker(1), &backups.restored(&format!("--backup {number}")), finished[number]);
    }
    let mut new = ThreeBrokers::start();
    backups.run(new.broker(1), "restore").success();
    new.kill(1);
    assert_consistent(old.broker(1), new.broker(2), finished[4]);
}

#[test]
fn later_backups_follow_compaction_retention_and_a_topic_that_was_created_again() {
    let old = broker().set("log.cleaner.backoff.ms", "100").set("log.retention.check.interval.ms", "100").start();
    let compacted = "--config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0.001";
    cli(&old, &format!("topic create state {compacted} --config delete.retention.ms=0")).success();
    for line in ["produce state a:1 -k :", "produce state b:1 -k :", "produce again old", "produce short old"] {
        cli(&old, line).success();
    }
    let backups = Backups::of(&old);
    for line in [
        "produce state a:- -k : --null-value -",
        "topic delete again",
        "produce again new",
        "topic config set short retention.ms=1",
    ] {
        cli(&old, line).success();
    }
    let keys =
        |broker| BTreeSet::from_iter(cli(broker, "consume state --format {key}").success().lines().map(str::to_owned));
    until("the tombstone and the old record are gone", || {
        cli(&old, "produce state c:1 -k :").success();
        !keys(&old).contains("a") && cli(&old, "consume short").out.is_empty()
    });
    backups.run(&old, "create").success();
    let new = backups.restored("");
    assert_eq!(keys(&new), keys(&old));
    assert_same(&old, &new, "consume again --json");
    cli(&new, "produce short new").success();
    assert_eq!(cli(&new, "consume short --format {offset}:{value}").success(), "1:new\n");
    assert_eq!(cli(&backups.restored("--backup 1"), "consume again").success(), "old\n");
}

#[test]
fn a_backup_says_what_was_deleted_while_it_ran() {
    let (old, backups) = (broker().set("log.retention.check.interval.ms", "50").start(), Backups::new());
    fill(&old, "deleted", 1000);
    fill(&old, "expired", 1000);
    cli(&old, "quota set * --consume 200kB/s").success();
    let creating = start(&format!("backup create {} -b {}", backups.path().display(), old.kafka()));
    until("it copies", || backups.path().join("data").read_dir().is_ok_and(|all| all.count() > 0));
    cli(&old, "topic delete deleted").success();
    cli(&old, "topic config set expired retention.ms=1").success();
    creating.await_text("lacks topic deleted");
    creating.await_text("lacks 1000 offsets of topic expired");
    assert!(backups.run(&old, "verify").err.contains("backup 1 lacks topic deleted"));
}

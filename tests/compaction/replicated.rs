//! Each of three brokers compacts its own log, and a lagging one receives a compacted snapshot.

use std::net::SocketAddr;

use harness::until;

use super::keyed::{KeyedTopic, create};
use crate::brokers::ThreeBrokers;

fn addresses(three: &ThreeBrokers) -> Vec<SocketAddr> {
    three.all_running().map(harness::Broker::kafka).collect()
}

fn await_compacted(three: &ThreeBrokers, keyed: &KeyedTopic, brokers: &[usize]) {
    for id in brokers {
        until("every replica is compacted", || keyed.bytes(&three.data(*id)) < 1_700_000);
    }
}

fn in_sync(three: &ThreeBrokers, topic: &str, count: usize) {
    until("all are in sync", || three.partitions(topic)[0]["isr"].as_array().unwrap().len() == count);
}

#[test]
fn replicas_compact_alone_and_a_late_one_gets_the_compacted_log() {
    let mut three = ThreeBrokers::start_with(|_, options| options.set("log.cleaner.backoff.ms", "50"));
    let mut keyed = KeyedTopic::new("state");
    create(three.broker(1).kafka(), keyed.topic, 3, &[("delete.retention.ms", "0")]);
    (0..12).for_each(|_| keyed.write(&addresses(&three), 60));
    await_compacted(&three, &keyed, &[1, 2, 3]);
    keyed.check(three.broker(1).kafka());

    // This broker falls behind the purged entries, so it will need a snapshot.
    let leader = three.partitions(keyed.topic)[0]["leader"].as_u64().unwrap() as usize;
    let late = if leader == 3 { 2 } else { 3 };
    three.kill(late);
    (0..12).for_each(|_| keyed.write(&addresses(&three), 60));
    in_sync(&three, keyed.topic, 2);
    let others: Vec<usize> = (1..=3).filter(|id| *id != late).collect();
    await_compacted(&three, &keyed, &others);
    three.start_again(&[late]);
    in_sync(&three, keyed.topic, 3);
    await_compacted(&three, &keyed, &[late]);
    keyed.check(three.broker(late).kafka());

    // The lagging broker must now have all the data.
    three.kill(leader);
    (0..2).for_each(|_| keyed.write(&addresses(&three), 60));
    let left = (1..=3).find(|id| *id != leader).unwrap();
    keyed.check(three.broker(left).kafka());
    let running: Vec<usize> = (1..=3).filter(|id| *id != leader).collect();
    running.iter().for_each(|id| three.kill(*id));
    three.start_again(&[1, 2, 3]);
    keyed.check(three.broker(leader).kafka());
}

#[test]
fn a_replica_that_is_added_gets_the_compacted_log() {
    let three = ThreeBrokers::start_with(|_, options| options.set("log.cleaner.backoff.ms", "50"));
    let mut keyed = KeyedTopic::new("grown");
    create(three.broker(1).kafka(), keyed.topic, 1, &[("delete.retention.ms", "0")]);
    (0..12).for_each(|_| keyed.write(&addresses(&three), 60));
    let home = three.partitions(keyed.topic)[0]["leader"].as_u64().unwrap() as usize;
    await_compacted(&three, &keyed, &[home]);
    let moved = three.run(&["partition", "move", keyed.topic, "--to", "1,2,3"]).success();
    assert!(moved.contains(": done, on "), "{moved}");
    in_sync(&three, keyed.topic, 3);
    await_compacted(&three, &keyed, &[1, 2, 3]);
    let mut three = three;
    three.kill(home);
    let left = (1..=3).find(|id| *id != home).unwrap();
    (0..8).for_each(|_| keyed.write(&addresses(&three), 60));
    keyed.check(three.broker(left).kafka());
}

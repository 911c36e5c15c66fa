//! Kafka's replication throttles slow down a replica that catches up, and nothing else.

use std::time::{Duration, Instant};

use harness::{
    transactions::{batch, produce},
    until,
};

use crate::brokers::ThreeBrokers;

#[test]
fn a_throttled_move_takes_its_time_and_ends_once_the_throttle_is_removed() {
    for side in ["leader", "follower"] {
        let rate = format!("{side}.replication.throttled.rate");
        let three = ThreeBrokers::start_with(|_, options| options.set(&rate, "1000").set("log.retention.ms", "-1"));
        let all = format!("{side}.replication.throttled.replicas=*");
        three.run(&["topic", "create", "t", "--replication-factor", "2", "--config", &all]).success();
        let leader = three.leader("t");
        let mut connection = three.broker(leader).connect();
        // The follower is in sync, so these records are not throttled.
        for _ in 0..20 {
            let record = batch(-1, -1, -1, &"x".repeat(50_000)).build().unwrap();
            assert_eq!(produce(&mut connection, "t", record).0, 0);
        }
        three.run(&["partition", "move", "t", "0", "--to", "1,2,3", "--no-wait"]).success();
        let (began, in_sync) = (Instant::now(), || three.partitions("t")[0]["isr"].as_array().unwrap().len());
        while began.elapsed() < Duration::from_secs(3) {
            assert_eq!(in_sync(), 2, "a megabyte has passed the throttle of the {side}");
        }
        three.run(&["topic", "config", "unset", "t", &all[..all.len() - 2]]).success();
        until("the new replica is in sync", || in_sync() == 3);
    }
}

//! Retention on one partition does not depend on the health of others.

use harness::{eventually, until, wait::TIMEOUT};

use crate::brokers::ThreeBrokers;

#[test]
fn a_partition_without_a_majority_does_not_block_retention_of_others() {
    let mut three = ThreeBrokers::start_with(|_, options| options.set("log.retention.check.interval.ms", "50"));
    three.run(&["topic", "create", "stuck", "--replication-factor", "2"]).success();
    three.run(&["topic", "create", "t"]).success();
    let (row, leader) = eventually("somebody leads", TIMEOUT, || {
        let row = three.partitions("stuck").remove(0);
        let leader = row["leader"].as_u64()? as usize;
        Some((row, leader))
    });
    three.run(&["partition", "move", "t", "0", "--to", &leader.to_string()]).success();
    three.write(leader, "stuck", 0..10);
    let replicas = row["replicas"].as_array().unwrap().iter().map(|id| id.as_u64().unwrap() as usize);
    three.kill(replicas.into_iter().find(|id| *id != leader).unwrap());
    for topic in ["stuck", "t"] {
        three.run(&["topic", "config", "set", topic, "retention.ms=1"]).success();
    }
    // A retention round that blocked on the first partition would never reach the second again.
    for round in 0..3 {
        three.write(leader, "t", round..round + 1);
        until("expired records are deleted", || earliest(&three, "t") == round + 1);
    }
}

/// The log start offset. A consumer is not used, because it would fail if records expire while it starts.
fn earliest(three: &ThreeBrokers, topic: &str) -> usize {
    let output = three.run(&["topic", "describe", topic, "--json"]).success();
    let topic: serde_json::Value = serde_json::from_str(&output).unwrap();
    topic["partitions"][0]["earliest"].as_u64().unwrap() as usize
}

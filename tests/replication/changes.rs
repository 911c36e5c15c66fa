//! Tests the commands that create, change and stop a local cluster.

use harness::BrokerOptions;

use super::local::LocalCluster;
use crate::program::{BINARY, CommandOutput, command};

#[test]
fn a_cluster_grows_and_shrinks_while_its_records_stay() {
    let local = LocalCluster::new();
    local.cluster(&["up", "--nodes", "3"]).success();
    local.run(&["topic", "create", "orders", "-p", "2", "--replication-factor", "3"]).success();
    local.run(&["topic", "create", "solo", "--replication-factor", "1"]).success();
    let lines = local.dir().join("lines");
    std::fs::write(&lines, (0..500).map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    for topic in ["orders", "solo"] {
        local.run(&["produce", topic, "--file", lines.to_str().unwrap()]).success();
    }
    assert!(local.cluster(&["add"]).success().starts_with("broker 4: "));
    let status = local.cluster(&["status"]).success();
    assert!(status.lines().any(|line| line.starts_with('4') && line.contains("observer")), "{status}");
    assert!(status.contains("controller"), "{status}");

    let moved = local.run(&["partition", "move", "orders", "0", "--to", "4,2,3"]).success();
    assert!(moved.ends_with("partition orders-0: done, on 4,2,3\n"), "{moved}");
    let raised = local.run(&["partition", "move", "solo", "0", "--to", "4,1"]).success();
    assert!(raised.ends_with("partition solo-0: done, on 4,1\n"), "{raised}");
    let alone = local.run(&["partition", "move", "solo", "0", "--to", "4"]).success();
    assert!(alone.ends_with("partition solo-0: done, on 4\n"), "{alone}");
    assert!(
        local.run(&["partition", "move", "orders", "0", "--to", "9"]).failed().contains("INVALID_REPLICA_ASSIGNMENT")
    );
    assert!(local.run(&["partition", "move", "orders", "0", "--cancel"]).failed().contains("NO_REASSIGNMENT"));
    local.run(&["partition", "elect"]).success();

    assert!(local.cluster(&["remove", "4"]).failed().contains("broker 4 holds 2 partitions"));
    assert!(local.cluster(&["drain", "4", "--dry-run"]).success().contains("partition solo-0: to "));
    assert!(local.cluster(&["drain", "4"]).success().ends_with("broker 4 holds nothing any more\n"));
    local.cluster(&["remove", "4"]).success();
    assert!(local.cluster(&["remove", "3"]).failed().contains("broker 3 holds"));
    let status = local.cluster(&["status"]).success();
    assert!(!status.lines().any(|line| line.starts_with('4') && line.contains("127.0.0.1")), "{status}");
    for topic in ["orders", "solo"] {
        assert_eq!(local.run(&["consume", topic]).success().lines().count(), 500, "{topic}");
    }
    assert!(local.cluster(&["drain", "3"]).failed().contains("there are 2 other brokers"));
    assert!(local.cluster(&["down"]).success().contains("broker 3 is stopped"));
    assert!(local.cluster(&["up", "--nodes", "5"]).failed().contains("holds a cluster of 3 voters"));
}

#[test]
fn brokers_that_were_all_killed_start_one_by_one() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    for id in ["1", "2", "3"] {
        local.cluster(&["kill", id]).success();
    }
    let first = local.cluster(&["start", "3"]).success();
    assert!(first.contains("it answers once 2 voters run"), "{first}");
    assert!(local.cluster(&["start", "1"]).success().starts_with("broker 1 runs"));
    assert!(local.cluster(&["start", "2"]).success().starts_with("broker 2 runs"));
    local.run(&["topic", "create", "orders", "--replication-factor", "3"]).success();
}

#[test]
fn a_cluster_stays_local_when_its_address_is_exported() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    let exported = format!("127.0.0.1:{}", local.nodes()[0]["kafka"]);
    local.cluster(&["add"]).success();
    let mut command = command(&["cluster", "remove", "4"]);
    let output = command.current_dir(local.dir()).env("TIDEMARK_BOOTSTRAP", exported).output();
    assert!(CommandOutput::of(output.expect("the binary")).success().contains("broker 4 was removed from the cluster"));
}

#[test]
fn a_single_brokers_directory_converts_to_a_cluster_and_back() {
    let local = LocalCluster::new();
    let data = local.dir().join("data");
    let alone = || BrokerOptions::new(BINARY).data(&data).argument("--node-id").argument("2").start();
    let consumed = |address: &str| {
        let output = command(&["consume", "orders", "--bootstrap", address]).output().expect("the binary");
        CommandOutput::of(output).success().lines().count()
    };
    let lines = local.dir().join("lines");
    std::fs::write(&lines, (0..500).map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    let mut broker = alone();
    let address = broker.kafka().to_string();
    let produced = command(&["produce", "orders", "--bootstrap", &address, "--file", lines.to_str().unwrap()]).output();
    CommandOutput::of(produced.expect("the binary")).success();
    let from = ["up", "--from", data.to_str().unwrap()];
    let in_use = local.cluster(&from).failed();
    assert!(in_use.contains("cannot be used") && in_use.contains("stop its broker first"), "{in_use}");
    broker.kill();

    local.cluster(&from).success();
    assert!(local.cluster(&["voters"]).success().lines().filter(|line| line.contains("votes")).count() == 3);
    assert!(local.run(&["partition", "move", "orders", "0", "--to", "1,2,3"]).success().contains("done"));
    local.cluster(&["kill", "2"]).success();
    assert_eq!(local.run(&["consume", "orders"]).success().lines().count(), 500);
    local.cluster(&["start", "2"]).success();
    assert!(local.run(&["partition", "move", "orders", "0", "--to", "2"]).success().contains("done"));
    for gone in ["1", "3"] {
        local.cluster(&["remove", gone]).success();
    }
    assert!(local.cluster(&["voters", "4"]).failed().contains("broker 4 does not follow"));
    local.cluster(&["down"]).success();
    let broker = alone();
    assert_eq!(consumed(&broker.kafka().to_string()), 500);
}

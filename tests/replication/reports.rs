//! The cluster commands report promptly and accurately, and their JSON matches their help.

use std::{path::Path, time::Instant};

use harness::{documented::hold, wait::TIMEOUT};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::local::LocalCluster;
use crate::program::BINARY;

#[test]
fn a_stopped_cluster_is_reported_at_once() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    local.cluster(&["down"]).success();
    for command in [&["status"][..], &["voters"], &["drain", "1"]] {
        let output = local.cluster(command).failed();
        assert!(output.contains("is stopped") && output.contains("tidemark cluster up"), "{output}");
    }
    // One voter of three cannot form a quorum.
    local.cluster(&["start", "2"]).success();
    let output = local.cluster(&["status"]).failed();
    assert!(output.contains("it needs 2 running voters, and has 1"), "{output}");
}

#[test]
fn new_topics_are_healthy_as_soon_as_they_exist() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    for topic in ["a", "b", "c"] {
        local.run(&["topic", "create", topic, "-p", "12", "--replication-factor", "3"]).success();
        let status = local.cluster(&["status"]).success();
        assert!(status.contains("partitions, 0 not well"), "{status}");
    }
}

#[test]
fn a_move_says_for_which_broker_it_waits() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    local.run(&["topic", "create", "t", "--replication-factor", "1"]).success();
    local.run(&["partition", "move", "t", "0", "--to", "1"]).success();
    local.cluster(&["kill", "3"]).success();
    let mut command = crate::program::command(&["partition", "move", "t", "0", "--to", "3"]);
    command.env("TIDEMARK_BOOTSTRAP", format!("127.0.0.1:{}", local.nodes()[0]["kafka"]));
    let mut child = command.spawn().unwrap();
    let lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().unwrap()));
    let output = lines.map_while(Result::ok).find(|line| line.contains("waits for broker 3, which is down"));
    assert!(output.is_some(), "the command ended without a message");
    local.cluster(&["start", "3"]).success();
    assert!(child.wait().unwrap().success());
}

#[test]
fn reports_show_the_other_partitions_while_one_is_offline() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    local.run(&["topic", "create", "t", "-p", "3", "--replication-factor", "1"]).success();
    local.run(&["group", "reset", "g", "--topic", "t", "--to", "earliest", "--yes"]).success();
    local.cluster(&["kill", "3"]).success();
    for (noun, name, member) in [("topic", "t", "latest"), ("group", "g", "end")] {
        let begun = Instant::now();
        let output = local.run(&[&[noun, "describe", "--json"][..], &[name; 6]].concat());
        assert!(begun.elapsed().as_secs() < 55, "the report has waited for all retries, or once for each {noun}");
        assert!(output.err.contains(&format!("the figures of the {noun} {name} are incomplete")), "{output:?}");
        let report: Value = serde_json::from_str(output.success().lines().nth(5).unwrap()).unwrap();
        let mut ends: Vec<_> =
            report["partitions"].as_array().unwrap().iter().map(|one| one[member].as_i64()).collect();
        ends.sort();
        assert_eq!(ends, [None, Some(0), Some(0)]);
    }
    let status = local.cluster(&["status", "--all"]).success();
    let mut lags: Vec<_> = status
        .lines()
        .filter(|line| line.starts_with("t "))
        .flat_map(|line| line.split_whitespace().nth_back(1))
        .collect();
    lags.sort_unstable();
    assert_eq!(lags, ["-", "0", "0"], "{status}");
}

#[test]
fn a_route_whose_source_is_partly_offline_has_no_lag() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    local.run(&["topic", "create", "t", "-p", "3", "--replication-factor", "1"]).success();
    local.run(&["topic", "create", "o", "--replication-factor", "3"]).success();
    local.run(&["route", "create", "r", "--from", "t", "--to", "o"]).success();
    let broker = harness::eventually("the route runs", TIMEOUT, || {
        let route = local.run(&["route", "list", "--json"]).json();
        route["broker"].as_i64().filter(|_| route["lag"] == 0)
    });
    local.cluster(&["kill", if broker == 3 { "2" } else { "3" }]).success();
    let output = local.run(&["route", "list", "--json"]);
    let has_warned = output.err.contains("the figures of the route r are incomplete");
    let route = output.json();
    assert!(route["lag"].is_null() && (has_warned || route["reason"].is_string()), "{route}");
}

#[test]
fn lists_outlast_a_broker_that_was_just_killed() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    local.run(&["topic", "create", "t"]).success();
    local.run(&["group", "reset", "billing", "--topic", "t", "--to", "earliest", "--yes"]).success();
    local.cluster(&["kill", "3"]).success();
    std::thread::scope(|scope| {
        scope.spawn(|| local.run(&["txn", "list"]).success());
        assert!(local.run(&["group", "list"]).success().contains("billing"));
    });
}

#[test]
fn a_frozen_first_broker_is_not_taken_for_a_lost_quorum() {
    let local = LocalCluster::new();
    local.cluster(&["up"]).success();
    let first = Pid::from_raw(local.nodes()[0]["pid"].as_i64().unwrap() as i32).unwrap();
    kill_process(first, Signal::STOP).unwrap();
    let [frozen, other] = [0, 1].map(|index| format!("127.0.0.1:{}", local.nodes()[index]["kafka"]));
    let voters = local.cluster(&["voters", "-b", &other]);
    assert!(voters.out.contains("leads") && !voters.err.starts_with(&frozen), "{voters:?}");
    harness::eventually("the status has a controller and no warning of the quorum", TIMEOUT, || {
        let status = local.cluster(&["status", "--json"]);
        (status.out.contains(r#""metadata":"controller""#) && !status.err.contains("no majority")).then_some(())
    });
}

#[test]
fn results_for_programs_have_the_shape_that_the_help_shows() {
    let local = LocalCluster::new();
    let check = |words: &[&str]| {
        let output = local.cluster(&[words, &["--json"]].concat()).success();
        hold(Path::new(BINARY), &["cluster", words[0]], &output);
        output
    };
    assert_eq!(check(&["up"]).lines().count(), 3);
    check(&["add"]);
    local.run(&["topic", "create", "t", "-p", "2", "--replication-factor", "2"]).success();
    local.run(&["partition", "move", "t", "--to", "4,1"]).success();
    assert!(check(&["drain", "4", "--dry-run"]).contains("\"done\":false"));
    assert_eq!(check(&["drain", "4"]).matches("\"done\":true").count(), 2);
    check(&["remove", "4"]);
    check(&["status", "--all"]);
    check(&["voters"]);
    check(&["voters", "1"]);
    check(&["voters", "1,2,3"]);
    check(&["kill", "3"]);
    check(&["start", "3"]);
    check(&["down"]);
    let recovered = local.cluster(&["recover", "--all", "--json"]).success();
    hold(Path::new(BINARY), &["cluster", "recover"], &recovered);
}

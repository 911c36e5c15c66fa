//! The cluster commands report promptly and accurately, and their JSON matches their help.

use std::path::Path;

use harness::documented::hold;

use crate::{brokers::BINARY, local::Local};

#[test]
fn a_stopped_cluster_is_reported_at_once() {
    let local = Local::new();
    local.cluster(&["up"]).fine();
    local.cluster(&["down"]).fine();
    for command in [&["status"][..], &["voters"], &["drain", "1"]] {
        let said = local.cluster(command).failed();
        assert!(said.contains("is stopped") && said.contains("tidemark cluster up"), "{said}");
    }
    // One voter of three cannot form a quorum.
    local.cluster(&["start", "2"]).fine();
    let said = local.cluster(&["status"]).failed();
    assert!(said.contains("it needs 2 running voters, and has 1"), "{said}");
}

#[test]
fn new_topics_are_healthy_as_soon_as_they_exist() {
    let local = Local::new();
    local.cluster(&["up"]).fine();
    for topic in ["a", "b", "c"] {
        local.run(&["topic", "create", topic, "-p", "12", "--replication-factor", "3"]).fine();
        let status = local.cluster(&["status"]).fine();
        assert!(status.contains("partitions, 0 not well"), "{status}");
    }
}

#[test]
fn a_move_says_for_which_broker_it_waits() {
    let local = Local::new();
    local.cluster(&["up"]).fine();
    local.run(&["topic", "create", "t", "--replication-factor", "1"]).fine();
    local.run(&["partition", "move", "t", "0", "--to", "1"]).fine();
    local.cluster(&["kill", "3"]).fine();
    let mut command = crate::brokers::command(&["partition", "move", "t", "0", "--to", "3"]);
    command.env("TIDEMARK_BOOTSTRAP", format!("127.0.0.1:{}", local.nodes()[0]["kafka"]));
    let mut child = command.spawn().unwrap();
    let lines = std::io::BufRead::lines(std::io::BufReader::new(child.stdout.take().unwrap()));
    let said = lines.map_while(Result::ok).find(|line| line.contains("waits for broker 3, which is down"));
    assert!(said.is_some(), "the command ended without a message");
    local.cluster(&["start", "3"]).fine();
    assert!(child.wait().unwrap().success());
}

#[test]
fn results_for_programs_have_the_shape_that_the_help_shows() {
    let local = Local::new();
    let check = |words: &[&str]| {
        let said = local.cluster(&[words, &["--json"]].concat()).fine();
        hold(Path::new(BINARY), &["cluster", words[0]], &said);
        said
    };
    assert_eq!(check(&["up"]).lines().count(), 3);
    check(&["add"]);
    local.run(&["topic", "create", "t", "-p", "2", "--replication-factor", "2"]).fine();
    local.run(&["partition", "move", "t", "--to", "4,1"]).fine();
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
    let recovered = local.cluster(&["recover", "--all", "--json"]).fine();
    hold(Path::new(BINARY), &["cluster", "recover"], &recovered);
}

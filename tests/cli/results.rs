//! Checks that the `--json` output of each command has the form that its help shows. The suite `replication` covers the
//! commands for local clusters.

use std::path::Path;

use harness::{Broker, documented::hold};

use super::{broker, tidemark, tidemark_with, without_broker};

use crate::program::BINARY;

/// Runs a command with `--json` and compares the output with its help. The first `words` arguments name the command.
fn check(broker: &Broker, words: usize, arguments: &[&str]) -> String {
    let printed = tidemark(broker, &[arguments, &["--json"]].concat()).success();
    hold(Path::new(BINARY), &arguments[..words], &printed);
    printed
}

#[test]
fn topics_groups_and_transactions() {
    let broker = broker().start();
    let created = check(&broker, 2, &["topic", "create", "t", "u", "--config", "retention.ms=86400000"]);
    assert!(created.starts_with(r#"{"topic":"t","created":true,"partitions":1,"replication_factor":1}"#), "{created}");
    let existing = check(&broker, 2, &["topic", "create", "t", "--if-not-exists"]);
    assert!(existing.contains("\"created\":false"), "{existing}");
    assert!(check(&broker, 2, &["topic", "create", "v", "--dry-run"]).contains("\"created\":false"));
    check(&broker, 2, &["topic", "alter", "t", "-p", "2"]);
    check(&broker, 2, &["topic", "list", "--size"]);
    check(&broker, 2, &["topic", "describe", "t"]);
    check(&broker, 3, &["topic", "config", "set", "t", "segment.bytes=1048576"]);
    check(&broker, 3, &["topic", "config", "get", "t"]);
    check(&broker, 3, &["topic", "config", "unset", "t", "segment.bytes"]);
    check(&broker, 2, &["topic", "delete", "u"]);

    tidemark_with(&broker, &["produce", "t", "-p", "0"], "a\nb\n").success();
    check(&broker, 2, &["group", "reset", "g", "--to", "earliest", "--topic", "t", "--yes"]);
    check(&broker, 2, &["group", "list"]);
    check(&broker, 2, &["group", "describe", "g"]);
    check(&broker, 2, &["group", "delete", "g"]);
}

#[test]
fn partitions_and_the_cluster() {
    let broker = broker().start();
    check(&broker, 2, &["topic", "create", "t"]);
    check(&broker, 2, &["partition", "move", "t", "0", "--to", "1"]);
    check(&broker, 2, &["partition", "move", "t", "0", "--to", "1", "--no-wait"]);
    check(&broker, 2, &["partition", "elect", "t", "0"]);
    check(&broker, 2, &["cluster", "status", "--all"]);
    check(&broker, 2, &["cluster", "voters"]);
}

#[test]
fn files_of_a_stopped_broker() {
    let dir = tempfile::tempdir().unwrap();
    let mut broker = broker().data(dir.path().join("data")).start();
    tidemark_with(&broker, &["produce", "t"], "a\nb\n").success();
    broker.terminate();
    let data = broker.data().to_str().unwrap().to_owned();
    let check = |words: &[&str]| {
        let printed = without_broker(&[words, &[&data, "--json"]].concat()).success();
        hold(Path::new(BINARY), &words[..2], &printed);
    };
    check(&["log", "dump"]);
    check(&["log", "verify"]);
    check(&["log", "repair"]);
    check(&["log", "repair", "--yes"]);
}

#[test]
fn a_server_says_where_it_listens() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut command =
        super::command(&["server", "--json", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data"]);
    let mut child = command.arg(&data).spawn().unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(child.stdout.take().unwrap()), &mut line).unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    hold(Path::new(BINARY), &["server"], &line);
}

#[test]
fn completion_scripts_are_generated() {
    for (shell, part) in [("bash", "complete -F"), ("zsh", "#compdef tidemark"), ("fish", "complete -c tidemark")] {
        let script = without_broker(&["completion", shell]).success();
        assert!(script.contains(part) && script.contains("replication-factor"), "{shell}: {script}");
    }
    let printed = without_broker(&["completion", "tcsh"]).error();
    assert!(printed.contains("bash, zsh, fish"), "{printed}");
}

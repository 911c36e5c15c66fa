//! `tidemark consume`: ranges by offset and time, reverse order, several partitions, `--follow` and a closed stdout.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader},
    process::Stdio,
};

use harness::Broker;
use serde_json::Value;

use super::{broker, command, tidemark, tidemark_with};

/// Starts a broker whose topic `t` has one partition with ten records, a minute apart.
fn ten() -> Broker {
    let broker = broker().start();
    let lines: String =
        (0..10).map(|i| format!("{{\"value\":\"v{i}\",\"timestamp\":{}}}\n", 1_000_000 + i * 60_000)).collect();
    tidemark_with(&broker, &["produce", "t", "--json"], &lines).success();
    broker
}

fn values(broker: &Broker, options: &[&str]) -> String {
    tidemark(broker, &[&["consume", "t"], options].concat()).success().trim_end().replace('\n', " ")
}

#[test]
fn ranges_are_cut_by_offset_and_by_time() {
    let broker = ten();
    assert_eq!(values(&broker, &["--from", "2", "--to", "5"]), "v2 v3 v4");
    assert_eq!(values(&broker, &["--from", "8", "--to", "50"]), "v8 v9");
    assert_eq!(values(&broker, &["--from", "@1060000", "--to", "@1180001"]), "v1 v2 v3");
    assert_eq!(values(&broker, &["--from", "@1060001", "--max", "1"]), "v2");
    assert_eq!(values(&broker, &["--from", "-1h"]), "", "they are from 1970");
    assert_eq!(
        values(&broker, &["--to", "-1h", "--from", "7"]),
        "v7 v8 v9",
        "no record is that recent, so the range extends to the end"
    );
    assert_eq!(values(&broker, &["--from", "latest"]), "");
    assert_eq!(values(&broker, &["--from", "5", "--to", "2"]), "");
    assert_eq!(values(&broker, &["--max", "0"]), "");
}

#[test]
fn a_range_that_ends_at_a_time_selects_by_the_timestamp_of_each_record() {
    let broker = broker().start();
    let line = |minute: i64| format!("{{\"value\":\"{minute}\",\"timestamp\":{}}}\n", minute * 60_000);
    tidemark_with(&broker, &["produce", "t", "--json"], &[1, 50, 12, 13, 2].map(line).concat()).success();
    let range = ["--from", "1970-01-01T00:10:00Z", "--to", "1970-01-01T00:20:00Z"];
    for (options, expected) in
        [(&[][..], "12 13"), (&["--reverse"], "13 12"), (&["--last", "1"], "13"), (&["--follow"], "12 13")]
    {
        assert_eq!(values(&broker, &[&range, options].concat()), expected, "{options:?}");
    }
    assert_eq!(values(&broker, &range[2..]), "1 12 13 2");
    assert_eq!(values(&broker, &range[..2]), "50 12 13 2", "a start alone is a seek");
}

#[test]
fn reverse_reads_the_same_range_backwards() {
    let broker = ten();
    assert_eq!(values(&broker, &["--reverse", "--max", "3"]), "v9 v8 v7");
    assert_eq!(values(&broker, &["-r", "--from", "2", "--to", "5"]), "v4 v3 v2");
    let forwards = values(&broker, &[]);
    let backwards: Vec<_> = forwards.split(' ').rev().collect();
    assert_eq!(values(&broker, &["-r"]), backwards.join(" "));
}

#[test]
fn several_partitions_are_merged_by_time_and_none_is_skipped_or_repeated() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "t", "-p", "3"]).success();
    for partition in 0..3 {
        let line = |i: i64| {
            format!("{{\"value\":\"{partition}-{i}\",\"timestamp\":{}}}\n", 1_000_000 + i * 30 + partition * 10)
        };
        let lines: String = (0..2000).map(line).collect();
        tidemark_with(&broker, &["produce", "t", "--json", "-p", &partition.to_string()], &lines).success();
    }
    let expected: Vec<_> = (0..2000).flat_map(|i| (0..3).map(move |partition| format!("{partition}-{i}"))).collect();
    let read = tidemark(&broker, &["consume", "t"]).success();
    assert!(read.lines().eq(expected.iter()), "forwards");
    let read = tidemark(&broker, &["consume", "t", "--reverse"]).success();
    assert!(read.lines().eq(expected.iter().rev()), "backwards");
    let one = tidemark(&broker, &["consume", "t", "-p", "1", "--from", "1990"]).success();
    assert!(one.lines().eq((1990..2000).map(|i| format!("1-{i}"))), "{one}");
}

#[test]
fn follow_prints_existing_and_new_records() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "t", "-p", "2"]).success();
    tidemark_with(&broker, &["produce", "t", "-p", "0"], "old\n").success();
    let mut follower = command(&["consume", "t", "--from", "earliest", "--follow", "--max", "3", "--json"]);
    let mut follower = follower.env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    let mut next = || serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap();
    assert_eq!(next()["value"], "old");
    tidemark_with(&broker, &["produce", "t", "-p", "1"], "new\n").success();
    assert_eq!(next()["value"], "new", "long before the broker's wait is over");
    tidemark_with(&broker, &["produce", "t", "-p", "0"], "newer\n").success();
    let last = next();
    assert_eq!((&last["value"], &last["offset"]), (&Value::from("newer"), &Value::from(1)));
    assert!(follower.wait().unwrap().success());
}

#[test]
fn the_last_records_of_all_partitions_come_oldest_first() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "t", "-p", "3"]).success();
    for partition in 0..2 {
        let line = |i: i64| {
            format!("{{\"value\":\"{partition}-{i}\",\"timestamp\":{}}}\n", 1_000_000 + i * 30 + partition * 10)
        };
        let lines: String = (0..1000).map(line).collect();
        tidemark_with(&broker, &["produce", "t", "--json", "-p", &partition.to_string()], &lines).success();
    }
    let last = |options: &[&str]| values(&broker, &[&["--last"], options].concat());
    assert_eq!(last(&["3"]), "1-998 0-999 1-999");
    assert_eq!(last(&["2", "--to", "10"]), "0-9 1-9");
    assert_eq!(last(&["3000"]).split(' ').count(), 2000);
    assert_eq!((last(&["0"]), last(&["2", "-p", "2"])), (String::new(), String::new()));
    let mut follower = command(&["consume", "t", "--last", "2", "--follow"]);
    let mut follower = follower.env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut old: Vec<_> = lines.by_ref().take(2).collect();
    old.sort();
    assert_eq!(old, ["0-999", "1-999"]);
    tidemark(&broker, &["produce", "t", "new"]).success();
    assert_eq!(lines.next().unwrap(), "new");
    follower.kill().unwrap();
    follower.wait().unwrap();
}

#[test]
fn partitions_that_are_added_are_followed_too() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "t"]).success();
    let mut follower = command(&["consume", "t", "--follow"]);
    let mut follower = follower.env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines().map(Result::unwrap);
    // The first printed record proves that the command is following.
    let first = std::thread::spawn(move || (lines.next().unwrap(), lines));
    while !first.is_finished() {
        tidemark(&broker, &["produce", "t", "first"]).success();
    }
    let (_, mut lines) = first.join().unwrap();
    tidemark(&broker, &["topic", "alter", "t", "-p", "2"]).success();
    tidemark(&broker, &["produce", "t", "second", "-p", "1"]).success();
    assert!(lines.any(|line| line == "second"));
    follower.kill().unwrap();
    follower.wait().unwrap();
}

#[test]
fn common_time_formats_work_and_an_empty_range_is_explained() {
    let broker = broker().start();
    tidemark(&broker, &["produce", "t", "old", "--timestamp", "-3h"]).success();
    tidemark(&broker, &["produce", "t", "new"]).success();
    assert_eq!((values(&broker, &["--from", "1h"]), values(&broker, &["--from", "2h"])), ("new".into(), "new".into()));
    assert_eq!(values(&broker, &["--from", "2026-01-01"]), "old new");
    let hour_ago = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() - 3600;
    assert_eq!(values(&broker, &["--from", &format!("@{hour_ago}")]), "new");
    let as_offset = tidemark(&broker, &["consume", "t", "--from", &hour_ago.to_string()]);
    assert!(as_offset.err.contains("so it counts as the time 20") && as_offset.out == "new\n", "{as_offset:?}");
    let empty = tidemark(&broker, &["consume", "t", "--from", "5h", "--to", "4h"]);
    assert!(
        empty.err.contains("topic t has no records from 20") && empty.err.contains("the newest is from 20"),
        "{empty:?}"
    );
    assert_eq!(empty.success(), "");
}

#[test]
fn a_closed_pipe_is_not_a_failure() {
    let broker = broker().start();
    let lines: String = (0..100_000).map(|i| format!("{i}\n")).collect();
    tidemark_with(&broker, &["produce", "t"], &lines).success();
    let mut consumer = command(&["consume", "t"]);
    consumer.env("TIDEMARK_BOOTSTRAP", broker.kafka().to_string()).stderr(Stdio::piped());
    let mut consumer = consumer.spawn().unwrap();
    let mut first = String::new();
    BufReader::with_capacity(16, consumer.stdout.take().unwrap()).read_line(&mut first).unwrap();
    assert_eq!(first, "0\n");
    let output = consumer.wait_with_output().unwrap();
    assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stderr).as_ref()), (Some(0), ""));
}

#[test]
fn invalid_reads_are_reported() {
    let broker = ten();
    let run = |options: &[&str]| tidemark(&broker, &[&["consume", "t"], options].concat()).error();
    assert!(run(&["--from", "yesterday"]).contains("@2026-11-23T10:00:00Z"));
    assert!(run(&["-p", "4"]).contains("no partition 4"));
    assert!(run(&["--follow", "--reverse"]).contains("cannot be used with"));
    assert!(run(&["--follow", "--to", "latest"]).contains("--to must be"));
    assert!(tidemark(&broker, &["consume", "nope"]).error().contains("topic list"));
    let gone = tidemark(&broker, &["consume", "t", "--from", "50"]);
    assert!(gone.err.contains("ends at offset 10"), "{gone:?}");
    assert_eq!(gone.success(), "");
}

#[test]
fn a_template_formats_each_record() {
    let broker = ten();
    let shown = values(&broker, &["-o", r"{topic}/{partition}@{offset}\t{time}", "--max", "1"]);
    assert_eq!(shown, "t/0@0\t1970-01-01T00:16:40.000Z");
    let counted: BTreeMap<_, _> =
        values(&broker, &["-o", "{value}"]).split(' ').map(|value| (value.to_owned(), ())).collect();
    assert_eq!(counted.len(), 10);
}

#[test]
fn the_name_of_a_format_is_no_template() {
    let broker = ten();
    assert_eq!(values(&broker, &["--format", "JSON"]), values(&broker, &["--json"]));
    tidemark(&broker, &["consume", "t", "--format", "csv"]).fails_with("tidemark export");
    let constant = tidemark(&broker, &["consume", "t", "-n", "2", "--format", "%s"]);
    assert!(constant.err.contains("no placeholder") && constant.out == "%s\n%s\n", "{constant:?}");
}

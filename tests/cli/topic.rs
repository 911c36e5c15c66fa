//! `tidemark topic`.

use super::{broker, tidemark, tidemark_with, without_broker};

#[test]
fn a_topic_lives_from_create_to_delete() {
    let broker = broker().start();
    let run = |arguments: &[&str]| tidemark(&broker, arguments);
    let created = run(&["topic", "create", "a", "b", "-p", "3", "--config", "retention.ms=5000"]).success();
    assert_eq!(
        created,
        "topic a created: partitions 3, replication factor 1\ntopic b created: partitions 3, replication factor 1\n"
    );
    assert!(run(&["topic", "create", "a"]).error().contains("TOPIC_ALREADY_EXISTS"));
    assert_eq!(run(&["topic", "create", "a", "--if-not-exists"]).success(), "topic a exists already\n");
    assert!(run(&["topic", "create", "c", "--dry-run"]).success().contains("could be created"));
    assert_eq!(run(&["topic", "list"]).success(), "TOPIC  PARTITIONS\na      3\nb      3\n");

    run(&["topic", "config", "set", "a", "segment.bytes=1048576"]).success();
    run(&["topic", "config", "unset", "a", "retention.ms"]).success();
    assert_eq!(run(&["topic", "config", "get", "a"]).success(), "segment.bytes=1048576  (topic)\n");
    assert_eq!(run(&["topic", "config", "get", "a", "retention.ms"]).success(), "retention.ms=604800000  (default)\n");
    assert!(run(&["topic", "config", "get", "a", "no.such"]).error().contains("no setting no.such"));
    assert!(run(&["topic", "config", "set", "a", "no.such=1"]).error().contains("no.such"));

    run(&["topic", "alter", "a", "-p", "4"]).success();
    let described = run(&["topic", "describe", "a", "--json"]).success();
    let described: serde_json::Value = serde_json::from_str(&described).unwrap();
    assert_eq!(described["partitions"].as_array().unwrap().len(), 4);
    assert_eq!(described["configs"]["segment.bytes"], "1048576");

    let half = run(&["topic", "delete", "a", "nope"]);
    assert_eq!((half.code, half.out.as_str()), (Some(1), "topic a deleted\n"));
    assert!(half.err.contains("nope") && half.err.contains("topic list"), "{half:?}");
    assert_eq!(run(&["topic", "list"]).success(), "TOPIC  PARTITIONS\nb      3\n");
}

#[test]
fn a_name_that_is_given_twice_is_answered_twice() {
    let broker = broker().start();
    let run = |arguments: &[&str]| tidemark(&broker, arguments);
    run(&["topic", "create", "a"]).success();
    let described = run(&["topic", "describe", "a", "a"]).success();
    assert_eq!(described.matches("topic a, id ").count(), 2, "{described}");
    let twice = run(&["topic", "create", "b", "b"]).error();
    assert_eq!(twice.matches("topic b: INVALID_REQUEST").count(), 2, "{twice}");
    assert_eq!(run(&["topic", "delete", "a", "a"]).success(), "topic a deleted\ntopic a deleted\n");
}

#[test]
fn more_replicas_than_brokers_are_refused_with_a_way_out() {
    let printed = tidemark(&broker().start(), &["topic", "create", "t", "--replication-factor", "3"]).error();
    assert!(printed.contains("INVALID_REPLICATION_FACTOR") && printed.contains("next: "), "{printed}");
    assert!(printed.contains("--replication-factor 1") && printed.contains("start more brokers"), "{printed}");
}

#[test]
fn list_shows_sizes_on_request() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "big", "small"]).success();
    let line = format!("{}\n", "x".repeat(100_000));
    tidemark_with(&broker, &["produce", "big", "--compression", "none"], &line).success();
    let listed = tidemark(&broker, &["topic", "list", "--size"]).success();
    let mut rows = listed.lines().map(|row| row.split_whitespace().collect::<Vec<_>>());
    assert_eq!(rows.next().unwrap(), ["TOPIC", "PARTITIONS", "SIZE"]);
    let big = rows.next().unwrap();
    assert_eq!((big[0], big[1], big[3]), ("big", "1", "KiB"), "{listed}");
    let listed = tidemark(&broker, &["topic", "list", "--size", "--json"]).success();
    let bytes: Vec<i64> = listed
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["size_bytes"].as_i64().unwrap())
        .collect();
    assert!(bytes[0] > 100_000 && bytes[1] > 0 && bytes[1] < 10_000, "{bytes:?}");
}

#[test]
fn without_a_broker_the_next_step_is_named() {
    // The socket reserves a port without listening on it.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let printed = without_broker(&["topic", "list", "--bootstrap", &address]).error();
    assert!(
        printed.contains(&format!("cannot connect to {address}")) && printed.contains("`tidemark server`"),
        "{printed}"
    );
}

//! The same requests, byte for byte, to Tidemark and to Apache Kafka; the decoded answers compared field by field.
//!
//! Needs Java and Maven, so it is no part of a plain `cargo test`: `.ci/run` and `just differential` run it
//! with `--test differential`. Stories hold the requests, `allowed` the differences that may be, `deviations` the
//! requests that are answered otherwise on purpose.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod allowed;
#[path = "../security/api_cases/mod.rs"]
mod api_cases;
mod authorization;
mod commands;
mod compare;
mod deviations;
mod dump_log;
mod hanging;
mod peer;
#[path = "../program.rs"]
#[allow(dead_code, reason = "the other suites use the rest")]
mod program;
mod stories;
mod transactions;
mod tree;

use std::path::Path;

use harness::{Apache, Broker};

use crate::peer::Peer;

/// Restores Kafka's defaults where `kafka.sh` overrides them, and shortens its retries. The test records have old
/// timestamps, so retention must not run during a test.
const KAFKA_SETTINGS: &[(&str, &str)] = &[
    ("num.partitions", "1"),
    ("delete.topic.enable", "true"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("log.initial.task.delay.ms", "3600000"),
];

fn kafka(settings: &[(&str, &str)]) -> Apache {
    Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[KAFKA_SETTINGS, settings].concat())
}

/// Runs a story on both brokers, and compares their responses.
fn assert_alike(broker: &Broker, kafka: &Apache, prefix: &str, story: fn(&mut Peer)) {
    let (mut ours, mut theirs) = (Peer::new(broker.kafka(), prefix), Peer::new(kafka.kafka(), prefix));
    story(&mut theirs);
    story(&mut ours);
    let (left, _) = compare::judge(&compare::differences(&ours, &theirs), allowed::ALLOWED);
    println!("{} cases", theirs.responses.len());
    assert!(left.is_empty(), "{} differences that no row allows:\n{}", left.len(), lines(&left));
}

/// Two peers use different topics on one Kafka. The comparison must find only a planted difference.
#[test]
fn kafka_agrees_with_itself_and_a_planted_difference_is_found() {
    let kafka = kafka(&[]);
    let (mut one, mut two) = (Peer::new(kafka.kafka(), &unique("a-")), Peer::new(kafka.kafka(), &unique("b-")));
    let mut cases = 0;
    for story in stories::ALL.iter().filter(|story| story.repeatable) {
        (story.run)(&mut one);
        (story.run)(&mut two);
        cases = one.responses.len();
    }
    let found = compare::differences(&one, &two);
    assert!(found.is_empty(), "{} differences between Kafka and itself:\n{}", found.len(), lines(&found));
    println!("{cases} cases, no difference");
    stories::plant(&mut one, &mut two);
    let planted = compare::differences(&one, &two);
    assert_eq!(planted.len(), 1, "one record more in one of two answers:\n{}", lines(&planted));
}

#[test]
fn tidemark_answers_as_kafka_does() {
    let kafka = kafka(&[]);
    let broker = program::broker()
        .argument("--node-id")
        .argument("1")
        .set("num.partitions", "1")
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.consumer.assignment.interval.ms", "0")
        .start();
    let prefix = unique("d-");
    let (mut ours, mut theirs) = (Peer::new(broker.kafka(), &prefix), Peer::new(kafka.kafka(), &prefix));
    let only = std::env::var("STORY").unwrap_or_default();
    for story in stories::ALL.iter().filter(|story| story.name.contains(&only)) {
        (story.run)(&mut theirs);
        (story.run)(&mut ours);
    }
    let found = compare::differences(&ours, &theirs);
    let (left, unused) = compare::judge(&found, allowed::ALLOWED);
    println!(
        "{} cases, {} differences, {} of them allowed",
        theirs.responses.len(),
        found.len(),
        found.len() - left.len()
    );
    assert!(left.is_empty(), "{} differences that no row allows:\n{}", left.len(), lines(&left));
    assert!(!only.is_empty() || unused.is_empty(), "these rows allow nothing any more, remove them: {unused:#?}");
    if "apart".contains(&only) {
        let prefix = unique("e-");
        let (mut ours, mut theirs) = (Peer::new(broker.kafka(), &prefix), Peer::new(kafka.kafka(), &prefix));
        let found = deviations::differences(&mut ours, &mut theirs);
        println!("{} cases apart", deviations::DEVIATIONS.len());
        assert!(found.is_empty(), "{}", found.join("\n"));
    }
}

/// Compares logs, markers and fetches with transaction verification disabled.
#[test]
fn transactions_are_as_in_kafka() {
    let (key, value) = harness::transactions::UNVERIFIED;
    let kafka = kafka(&[(key, value)]);
    let broker = program::broker().set(key, value).start();
    assert_alike(&broker, &kafka, &unique("f-"), stories::transactions::run);
}

/// The member takes its own place, so the group does not grow.
#[test]
fn a_static_member_returns_to_a_full_group() {
    const GROUP_MAX_SIZE_REACHED: i16 = 81;
    let (key, value) = ("group.consumer.max.size", "1");
    let kafka = kafka(&[(key, value)]);
    let broker = program::broker().set(key, value).start();
    let codes = |address| stories::consumer_groups::full_group(&mut Peer::new(address, &unique("s-")));
    assert_eq!(codes(kafka.kafka()), [GROUP_MAX_SIZE_REACHED, 0]);
    assert_eq!(codes(broker.kafka()), [GROUP_MAX_SIZE_REACHED, 0]);
}

/// Compares transactions that go through the coordinator.
#[test]
fn transactions_are_coordinated_as_in_kafka() {
    // Both brokers must map a group to the same partition.
    let partitions = ("offsets.topic.num.partitions", "4");
    let kafka = kafka(&[partitions]);
    let broker = program::broker().argument("--node-id").argument("1").set(partitions.0, partitions.1).start();
    assert_alike(&broker, &kafka, &unique("g-"), stories::coordinated::run);
}

#[test]
fn share_groups_are_as_in_kafka() {
    let kafka = kafka(&[("group.share.assignment.interval.ms", "0")]);
    assert_alike(&program::broker().start(), &kafka, &unique("q-"), stories::share_groups::run);
}

#[test]
fn streams_groups_are_as_in_kafka() {
    let at_once = [("group.streams.assignment.interval.ms", "0"), ("group.streams.initial.rebalance.delay.ms", "0")];
    let broker = at_once.iter().fold(program::broker(), |options, (key, value)| options.set(key, value)).start();
    assert_alike(&broker, &kafka(&at_once), &unique("t-"), stories::streams_groups::run);
}

/// Both brokers check retention frequently.
#[test]
fn retention_leaves_what_kafka_leaves() {
    let often = ("log.retention.check.interval.ms", "100");
    let kafka = Apache::start(Path::new(env!("CARGO_MANIFEST_DIR")), &[often, ("log.initial.task.delay.ms", "0")]);
    let broker = program::broker().set(often.0, often.1).start();
    for address in [kafka.kafka(), broker.kafka()] {
        stories::retention::run(&mut Peer::new(address, &unique("r-")));
    }
}

#[test]
fn the_list_of_differences_stays_short() {
    assert!(allowed::ALLOWED.len() <= 15);
    for row in allowed::ALLOWED {
        assert!(!row.path.contains("error_code"), "an error code may never differ: {row:?}");
        assert!(row.reason.len() > 20, "the row needs a reason: {row:?}");
    }
    assert!(deviations::DEVIATIONS.len() <= 20);
    for row in deviations::DEVIATIONS {
        assert!(
            row.kafka != row.ours && !row.rule.is_empty(),
            "the outcomes are equal, or the rule is missing: {}",
            row.case
        );
    }
}

/// A prefix that is unique on this machine, because Kafka may hold topics from an earlier run.
fn unique(kind: &str) -> String {
    format!("{kind}{:06}-", std::process::id() % 1_000_000)
}

fn lines(found: &[compare::Difference]) -> String {
    found.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

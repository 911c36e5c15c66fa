//! A queue's hold keeps its unfinished records from retention.

use harness::{Broker, topics, until};

use super::worker::*;
use crate::program::{broker, cli};

fn start_with_retention(ms: u32) -> Broker {
    let broker = broker().http().set("log.retention.check.interval.ms", "50").start();
    cli(&broker, &format!("topic create t --config retention.ms={ms} --config tidemark.hold.bytes=1048576")).success();
    cli(&broker, "topic create witness --config retention.ms=1").success();
    broker
}

/// Returns after a round of retention has run.
pub fn await_retention(broker: &Broker) {
    for _ in 0..2 {
        cli(broker, "produce witness x").success();
        until("retention has run", || cli(broker, "consume witness").out.is_empty());
    }
}

fn append(broker: &Broker, count: usize) {
    topics::write(broker, 0, &vec!["x".repeat(100_000).as_str(); count]);
}

fn check(broker: &Broker) -> String {
    let output = cli(broker, "cluster status --check");
    format!("{}{}", output.out, output.err)
}

#[test]
fn waiting_and_dead_records_outlive_the_retention_and_a_restart() {
    let mut broker = start_with_retention(1);
    cli(&broker, "queue set q --hold").fails_with("name its topics with --topics");
    cli(&broker, "queue set q --hold --topics t").success();
    produce(&broker, 0..3);
    await_retention(&broker);
    let records = receive(&broker, 3);
    settle(&broker, "reject", &records[..1]);
    settle(&broker, "acknowledge", &records[1..]);
    broker.kill();
    let broker = broker.restart();
    await_retention(&broker);
    cli(&broker, "queue redrive q").success();
    settle(&broker, "acknowledge", &receive(&broker, 1));
    until("retention deletes the finished records", || cli(&broker, "consume t").out.is_empty());
    assert_eq!(counts(&broker, ["accepted", "removed"]), [3, 0]);

    produce(&broker, 3..4);
    cli(&broker, "queue delete q").success();
    until("the hold has ended with its queue", || cli(&broker, "consume t").out.is_empty());
}

#[test]
fn the_check_warns_before_the_limit_and_beyond_it_retention_reports_a_loss() {
    let broker = start_with_retention(1);
    cli(&broker, "queue set q --hold --topics t").success();
    append(&broker, 9);
    until("the check warns", || check(&broker).contains("the queue \"q\" holds at least 75% of the 1048576 bytes"));
    await_retention(&broker);
    assert_eq!(counts(&broker, ["waiting", "removed"]), [9, 0]);
    append(&broker, 9);
    until("the loss is reported", || check(&broker).contains("have left the log before the queue \"q\""));
    assert!(counts(&broker, ["waiting"]) >= [7]);
}

#[test]
fn a_refusing_hold_makes_producers_wait_for_the_workers() {
    let broker = start_with_retention(1);
    settle(&broker, "acknowledge", &{
        cli(&broker, "queue set q --hold refuse --topics t").success();
        produce(&broker, 0..1);
        receive(&broker, 1)
    });
    append(&broker, 10);
    std::thread::scope(|scope| {
        let producing = scope.spawn(|| crate::program::tidemark_with(&broker, &["produce", "t"], &"y".repeat(100_000)));
        until("the check says that senders wait", || check(&broker).contains("its senders must wait now"));
        await_retention(&broker);
        assert!(!producing.is_finished() && counts(&broker, ["waiting", "removed"]) == [10, 0]);
        settle(&broker, "acknowledge", &receive(&broker, 5));
        producing.join().unwrap().success();
    });
    assert_eq!(counts(&broker, ["waiting", "removed"]), [6, 0]);
}

#[test]
fn a_hold_needs_a_permission_on_its_topic() {
    use crate::security::api_cases::{
        case::{ALTER_CONFIGS, READ},
        scenario::{allow, create_acls},
    };
    let (broker, _) = crate::security::permissions::prepared_broker();
    let host = [127, 3, 0, 2].into();
    let set = |key: &str, value| {
        let request = harness::requests::alter_request((32, "q"), &format!("tidemark.share.{key}"), Some(value));
        harness::Connection::open_from(host, broker.kafka()).ask(&request, 1).responses[0].error_code
    };
    create_acls(&mut broker.connect(), vec![allow(host, ALTER_CONFIGS, (3, "q"))]);
    assert_eq!(set("topics", "t"), 29);
    create_acls(&mut broker.connect(), vec![allow(host, READ, (2, "t"))]);
    assert_eq!([set("topics", "t"), set("hold", "release"), set("hold", "refuse")], [0, 0, 29]);
}

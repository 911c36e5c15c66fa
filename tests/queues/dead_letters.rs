//! Dead letters and their redrive.

use harness::{Connection, now_ms, requests::alter_request, topics, until};
use serde_json::Value;
use tidemark_record::{BatchBuilder, Compression};

use super::worker::*;
use crate::{
    program::{BINARY, broker, cli},
    security::api_cases::{
        case::{ALTER_CONFIGS, READ, WRITE},
        scenario::{allow, create_acls},
    },
};

fn header<'a>(letter: &'a Value, name: &str) -> &'a Value {
    &letter["headers"].as_array().unwrap().iter().find(|header| header["name"] == name).unwrap()["value"]
}

#[test]
fn a_dead_letter_keeps_its_record_and_is_redriven_once() {
    let (broker, written_ms) = (start(0), now_ms() - 5000);
    let set = cli(&broker, "queue set q --max-attempts 2 --dead-letters dlq.t --json").success();
    let mut batch = BatchBuilder::new().compression(Compression::Gzip, None);
    for value in [b"a", b"b", b"c"] {
        batch.append(written_ms, Some(b"key"), Some(value), [(&b"trace"[..], Some(&value[..]))].into_iter());
    }
    topics::append(&broker, [(0, batch.build().unwrap())]);
    for (record, action) in receive(&broker, 3).chunks(1).zip(["release", "acknowledge", "reject"]) {
        settle(&broker, action, record);
    }
    settle(&broker, "release", &receive(&broker, 3));
    for (letter, expected) in letters(&broker, 2).iter().zip([["c", "2", "1"], ["a", "0", "2"]]) {
        assert_eq!(
            ["trace", "__dlq.errors.offset", "__dlq.errors.delivery.count"].map(|name| header(letter, name)),
            expected
        );
        assert!(
            letter["key"] == "key" && letter["value"] == expected[0] && letter["timestamp"] == written_ms,
            "{letter}"
        );
    }
    assert_eq!(counts(&broker, ["dead", "rejected", "exhausted"]), [2, 1, 1]);
    await_metric(&broker, "exhausted", 1);
    let redriven = cli(&broker, "queue redrive q --json").success();
    harness::documented::hold(BINARY.as_ref(), &["queue", "redrive"], &redriven);
    assert!(set.contains(r#""errors.deadletterqueue.topic.name":"dlq.t""#));
    let again = receive(&broker, 9);
    assert!(offsets(&again) == [0, 2] && again[0]["delivery_count"] == 1);
    settle(&broker, "acknowledge", &again[..1]);
    settle(&broker, "reject", &again[1..]);
    letters(&broker, 3);
    assert_eq!(cli(&broker, "queue redrive q").success(), "topic t: 1 redriven\n");
    assert_eq!(offsets(&receive(&broker, 9)), [2]);
    assert_eq!(cli(&broker, "consume t").success(), "a\nb\nc\n");
}

#[test]
fn a_letter_waits_for_its_topic_through_a_reset_and_a_restart_without_workers() {
    let mut broker = start(2);
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    cli(&broker, "topic delete dlq.t").success();
    settle(&broker, "reject", &receive(&broker, 2));
    until("describe names the cause", || cli(&broker, "queue describe q").out.contains("topic dlq.t does not exist"));
    cli(&broker, "group reset q --to latest --yes").success();
    topics::delete_below(&broker, "t", 0, 1);
    broker.kill();
    let broker = broker.restart();
    cli(&broker, "topic create dlq.t --config errors.deadletterqueue.group.enable=true").success();
    let letters = letters(&broker, 2);
    assert!(
        header(&letters[0], "__dlq.errors.message").as_str().unwrap().contains("has left the log")
            && letters[1]["value"] == "1"
    );
    for _repeated in 0..2 {
        cli(&broker, "queue redrive q").fails_with("1 not redriven, because the original has left the log");
    }
    assert_eq!(offsets(&receive(&broker, 9)), [1]);
}

#[test]
fn kafkas_settings_give_letters_without_a_value() {
    let broker = broker().http().set("errors.deadletterqueue.auto.create.topics.enable", "true").start();
    produce(&broker, 0..1);
    let set = alter_request((32, "q"), "errors.deadletterqueue.topic.name", Some("dlq.t"));
    assert_eq!(broker.connect().ask(&set, 1).responses[0].error_code, 0);
    settle(&broker, "reject", &receive(&broker, 1));
    let letter = &letters(&broker, 1)[0];
    assert!(letter["value"].is_null() && header(letter, "__dlq.errors.group") == "q");
}

#[test]
fn an_old_or_large_record_does_not_lose_its_letter() {
    let broker = start(0);
    cli(&broker, "topic config set t retention.ms=-1").success();
    cli(&broker, "topic create dlq.t").success();
    assert!(cli(&broker, "queue set q --dead-letters dlq.t").err.contains("removes dead letters after 7d"));
    topics::append(&broker, [(0, topics::batch(Compression::Zstd, [(1000, "x".repeat(3 << 20))]))]);
    settle(&broker, "reject", &receive(&broker, 1));
    let letter = &letters(&broker, 1)[0];
    assert!(
        letter["timestamp"].as_i64() > Some(now_ms() - 600_000) && header(letter, "__tidemark.dlq.timestamp") == "1000"
    );
    assert_eq!(letter["value"].as_str().unwrap().len(), 3 << 20);
}

#[test]
fn a_topic_that_would_not_keep_letters_is_refused() {
    let broker = start(1);
    cli(&broker, "queue set q --dead-letters failed").fails_with("must begin with \"dlq.\"");
    cli(&broker, "topic describe failed").error();
    cli(&broker, "topic create dlq.c --config cleanup.policy=compact").success();
    cli(&broker, "queue set q --dead-letters dlq.c").fails_with("is compacted");
    cli(&broker, "queue set q --dead-letters none").success();
    settle(&broker, "reject", &receive(&broker, 1));
    cli(&broker, "queue redrive q").fails_with("keeps no dead letters");
}

#[test]
fn letters_wait_while_their_owner_may_not_read_the_originals() {
    let (broker, _) = crate::security::permissions::prepared_broker();
    produce(&broker, 0..1);
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    let host = [127, 3, 0, 1].into();
    create_acls(&mut broker.connect(), vec![allow(host, ALTER_CONFIGS, (3, "q")), allow(host, WRITE, (2, "dlq.t"))]);
    for (key, value) in [("record.age.max.ms", "3600000"), ("dead.letters.owner", "127.0.0.1 User:ANONYMOUS")] {
        let request = alter_request((32, "q"), &format!("tidemark.share.{key}"), Some(value));
        assert_eq!(Connection::open_from(host, broker.kafka()).ask(&request, 1).responses[0].error_code, 0);
    }
    settle(&broker, "reject", &receive(&broker, 1));
    until("describe names the cause", || cli(&broker, "queue describe q").out.contains("lacks Read on topic t"));
    assert!(letters(&broker, 0).is_empty());
    create_acls(&mut broker.connect(), vec![allow(host, READ, (2, "t"))]);
    assert_eq!(letters(&broker, 1)[0]["value"], "0");
}

#[test]
fn a_cycle_of_expiring_queues_ends() {
    let broker = start(0);
    for (group, target) in [("q", "dlq.t"), ("back", "dlq.a")] {
        cli(&broker, &format!("queue set {group} --max-age 1ms --dead-letters {target}")).success();
    }
    for line in ["consume dlq.a --queue q -n 0", "consume dlq.t --queue back -n 0", "produce dlq.a x"] {
        cli(&broker, line).success();
    }
    until("the record has come back", || counts(&broker, ["expired", "unwritten_dead_letters"]) == [2, 0]);
    assert_eq!(letters(&broker, 1).len(), 1);
}

#[test]
fn waiting_letters_are_given_up_only_on_request() {
    let broker = start(1);
    let set = |name| broker.connect().ask(&alter_request((32, "q"), "errors.deadletterqueue.topic.name", name), 1);
    set(Some("dlq.t"));
    settle(&broker, "reject", &receive(&broker, 1));
    set(None);
    until("the letter waits", || cli(&broker, "queue describe q").out.contains("--dead-letters none` gives them up"));
    cli(&broker, "queue set q --dead-letters none").success();
    until("it is given up", || counts(&broker, ["dead", "unwritten_dead_letters"]) == [1, 0]);
}

//! Workers over HTTP: receipts, locks, delays and long polls.

use std::time::{Duration, Instant};

use harness::{http::Http, topics, until};
use serde_json::json;
use tidemark_record::Compression;

use super::worker::*;
use crate::program::{broker, cli};

#[test]
fn a_stale_or_invented_receipt_changes_nothing() {
    let broker = start(2);
    let (stale, good) = (receive_with(&broker, &json!({"lock": "1s"})), receive(&broker, 1));
    let again = receive_with(&broker, &json!({"wait": "30s"}));
    assert_eq!((offsets(&again), &again[0]["delivery_count"]), (vec![0], &json!(2)));
    let text = good[0]["receipt"].as_str().unwrap();
    for invented in
        [json!(""), json!(7), json!("A".repeat(56)), json!(text.replacen("AAAA", "AAAB", 1)), json!(text.repeat(2))]
    {
        let response = post(&broker, "acknowledge", &json!({"receipts": [text, invented]}));
        assert_eq!((response.status, &response.json()["index"]), (400, &json!(1)));
    }
    let mut http = Http::open(&broker);
    http.send("POST", "/v1/groups/other/queues/t/records:acknowledge", &[], receipts(&good).to_string().as_bytes());
    assert_eq!(http.receive().json()["type"], "/problems/invalid-receipt");
    for action in ["acknowledge", "release", "reject", "extend"] {
        let response = post(&broker, action, &receipts(&stale));
        assert_eq!((response.status, &response.json()["results"][0]["result"]), (409, &json!("lock-lost")));
    }
    assert_eq!(counts(&broker, ["in_progress", "accepted", "dead"]), [2, 0, 0]);
    (0..2).for_each(|_| settle(&broker, "acknowledge", &again));
    assert_eq!(post(&broker, "reject", &receipts(&again)).status, 409);
    let mixed = post(&broker, "acknowledge", &receipts(&[stale, good].concat())).json();
    assert_eq!([&mixed["results"][0]["result"], &mixed["results"][1]["result"]], ["finished", "done"]);
    assert_eq!(counts(&broker, ["in_progress", "accepted", "dead"]), [0, 2, 0]);
    assert_eq!(cli(&broker, "consume t").success(), "0\n1\n");
}

#[test]
fn a_released_record_waits_longer_each_time_and_also_across_a_restart() {
    let mut broker = start(1);
    cli(&broker, "queue set q --retry-delay 300ms --retry-multiplier 3").success();
    let mut records = receive(&broker, 1);
    for (attempt, delay_ms) in [(2, 300), (3, 900)] {
        let began = Instant::now();
        settle(&broker, "release", &records);
        records = receive_with(&broker, &json!({"wait": 30_000}));
        assert!(records[0]["delivery_count"] == attempt && began.elapsed() >= Duration::from_millis(delay_ms));
    }
    assert_eq!(post(&broker, "release", &json!({"receipts": [records[0]["receipt"]], "delay": "1h"})).status, 200);
    broker.kill();
    let broker = broker.restart();
    produce(&broker, 1..2);
    assert_eq!(offsets(&receive(&broker, 9)), [1]);
    assert_eq!(counts(&broker, ["delayed", "in_progress"]), [1, 1]);
    assert!(counts(&broker, ["oldest_age_ms"])[0] >= 1200);
}

#[test]
fn an_extended_lock_has_its_new_duration() {
    let broker = start(1);
    let extended = post(&broker, "extend", &json!({"receipts": [receive(&broker, 1)[0]["receipt"]], "lock": "1s"}));
    assert_eq!(extended.json()["results"][0]["lock_ms"], 1000);
    assert_eq!(receive_with(&broker, &json!({"wait": "30s"}))[0]["delivery_count"], 2);
}

#[test]
fn each_waiting_worker_gets_another_record_and_one_that_has_left_gets_none() {
    let broker = start(0);
    let mut polls: Vec<_> = (0..21).map(|_| begin(&broker, "receive", &json!({"wait": "50s"}))).collect();
    until("all wait", || broker.metrics().contains("readers_waiting 21\n"));
    polls.pop();
    until("one has left", || broker.metrics().contains("readers_waiting 20\n"));
    produce(&broker, 0..21);
    let mut all: Vec<_> =
        polls.iter_mut().map(|poll| poll.receive().json()["records"][0]["offset"].as_i64().unwrap()).collect();
    all.sort_unstable();
    assert!(all.into_iter().eq(0..20));
    assert_eq!(counts(&broker, ["in_progress", "waiting"]), [20, 1]);
}

#[test]
fn records_that_do_not_fit_into_a_response_keep_their_attempts() {
    let broker = start(0);
    topics::append(&broker, [(0, topics::batch(Compression::Zstd, vec![(harness::now_ms(), "x".repeat(600_000)); 5]))]);
    for expected in [&[0, 1][..], &[2, 3], &[4]] {
        let records = receive(&broker, 10);
        assert!(offsets(&records) == expected && records.iter().all(|record| record["delivery_count"] == 1));
    }
}

#[test]
fn requests_that_cannot_work_name_their_cause() {
    let broker = start(1);
    for (action, body, cause) in [
        ("receive", json!({"max": 0}), "max must be"),
        ("receive", json!({"maximum": 3}), "max, wait, lock"),
        ("receive", json!({"lock": 30}), "from 1 second"),
        ("receive", json!({"from": "7"}), "earliest, latest"),
        ("acknowledge", json!({}), "receipts"),
        ("release", json!({"receipts": [], "delay": "8d"}), "up to 7 days"),
    ] {
        let response = post(&broker, action, &body);
        assert!(
            response.status == 400 && response.json()["detail"].as_str().unwrap().contains(cause),
            "{}",
            response.json()
        );
    }
    cli(&broker, "queue describe q").fails_with("no queue named q");
    cli(&broker, "queue set q --max-attempts 50").fails_with("group.share.max.delivery.count.limit");
    cli(&broker, "consume t --queue q --where value=1").fails_with("--where cannot be used");
    cli(&broker, "consume t --group q -n 1").success();
    assert_eq!(post(&broker, "receive", &json!({})).json()["type"], "/problems/group-conflict");
    for line in ["consume t --queue q", "queue describe q", "queue set q --lock 20s"] {
        cli(&broker, line).fails_with("is a consumer group");
    }
}

#[test]
fn an_offset_under_the_name_of_a_queue_is_a_conflict() {
    let broker = start(1);
    receive(&broker, 1);
    let mut http = Http::open(&broker);
    http.send("PUT", "/v1/groups/q/offsets/t/0", &[("content-type", "application/json")], br#"{"offset":1}"#);
    let response = http.receive();
    assert_eq!((response.status, &response.json()["type"]), (409, &json!("/problems/group-conflict")));
}

#[test]
fn queues_wait_for_the_upgrade_of_the_cluster() {
    let mut old = broker().http().at_level_0().start();
    produce(&old, 0..1);
    cli(&old, "consume t --queue q").fails_with("tidemark cluster upgrade");
    assert_eq!(post(&old, "receive", &json!({})).status, 501);
    old.terminate();
    let new = broker().data(old.data()).start();
    cli(&new, "cluster upgrade").success();
    assert_eq!(cli(&new, "consume t --queue q -n 1").success(), "0\n");
}

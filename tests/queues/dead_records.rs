//! Dead records without a dead letter, and what an operator does with the records of a queue.

use harness::{Broker, documented, http::Http, topics, until};
use serde_json::{Value, json};

use super::worker::*;
use crate::program::{BINARY, cli, parsed};

/// Returns the offset and the state of each record that `queue peek` lists.
fn shown(broker: &Broker, options: &str) -> Vec<String> {
    let lines = cli(broker, &format!("queue peek q --json{options}")).success();
    let line = |one: Value| format!("{} {}", one["offset"], one["state"].as_str().unwrap());
    lines.lines().map(parsed).map(line).collect()
}

fn check(broker: &Broker) -> String {
    let output = cli(broker, "cluster status --check");
    format!("{}{}", output.out, output.err)
}

#[test]
fn dead_records_are_listed_reported_and_redriven_without_any_preparation() {
    let mut broker = start(4);
    let records = receive(&broker, 3);
    settle(&broker, "reject", &records[..1]);
    settle(&broker, "acknowledge", &records[1..2]);
    settle(&broker, "release", &records[2..]);
    (0..4).for_each(|_| settle(&broker, "release", &receive(&broker, 1)));
    broker.kill();
    let broker = broker.restart();
    assert_eq!(shown(&broker, " --dead"), ["0 rejected", "2 exhausted"]);
    let listed = cli(&broker, "queue peek q --dead --json -n 1").success();
    documented::hold(BINARY.as_ref(), &["queue", "peek"], &listed);
    assert_eq!(parsed(&listed)["value"], "0");
    assert!(check(&broker).contains("the queue \"q\" has 2 dead records"), "{}", check(&broker));
    assert!(broker.metrics().contains("tidemark_problems{kind=\"dead-records\"} 1"));

    cli(&broker, "queue redrive q --offset 3").fails_with("is not dead");
    cli(&broker, "queue redrive q --offset 2").success();
    assert_eq!(cli(&broker, "queue redrive q").success(), "topic t: 1 redriven\n");
    assert_eq!(offsets(&receive(&broker, 9)), [0, 2, 3]);
    cli(&broker, "cluster status --check").success();
}

#[test]
fn a_dead_record_that_leaves_the_log_is_a_loss_unless_the_queue_only_counts() {
    let broker = start(3);
    settle(&broker, "reject", &receive(&broker, 1));
    topics::delete_below(&broker, "t", 0, 1);
    until("the loss is reported", || check(&broker).contains("1 dead records of the queue \"q\" in t-0"));
    cli(&broker, "queue redrive q").fails_with("1 not redriven");
    cli(&broker, "queue purge q --dead --yes").success();
    cli(&broker, "queue set q --dead-letters none").success();
    settle(&broker, "reject", &receive(&broker, 2));
    assert!(shown(&broker, " --dead").is_empty() && !check(&broker).contains("has 2 dead"));
    assert_eq!(counts(&broker, ["dead"]), [2]);
}

#[test]
fn the_records_of_dead_letters_are_listed_and_reported_until_they_are_dealt_with() {
    let broker = start(2);
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    settle(&broker, "reject", &receive(&broker, 2));
    until("the letters are reported", || check(&broker).contains("has written dead letters"));
    assert_eq!(shown(&broker, " --dead"), ["0 rejected", "1 rejected"]);
    cli(&broker, "queue purge q --dead --yes").success();
    cli(&broker, "cluster status --check").success();
    cli(&broker, "queue redrive q").success();
    assert!(receive(&broker, 9).is_empty());
}

#[test]
fn an_operator_removes_moves_and_purges_what_no_worker_has() {
    let broker = start(8);
    let records = receive(&broker, 2);
    settle(&broker, "reject", &records[..1]);
    cli(&broker, "topic create aside").success();
    cli(&broker, "queue discard q --offset 1").fails_with("a worker of queue q has offset 1");
    cli(&broker, "queue move q --offset 5 --to missing").error();
    for (command, options) in
        [("move", "--offset 0 --to aside"), ("move", "--offset 5 --to aside"), ("discard", "--offset 3")]
    {
        let done = cli(&broker, &format!("queue {command} q {options} --json")).success();
        documented::hold(BINARY.as_ref(), &["queue", command], &done);
    }
    cli(&broker, "queue discard q --offset 3").fails_with("neither waits");
    assert_eq!(cli(&broker, "consume aside").success(), "0\n5\n");
    assert_eq!(shown(&broker, ""), ["1 in progress", "2 waiting", "4 waiting", "6 waiting", "7 waiting"]);
    assert_eq!(offsets(&receive(&broker, 2)), [2, 4]);

    assert!(cli(&broker, "queue purge q").success().contains("2 waiting records would be deleted"));
    let purged = cli(&broker, "queue purge q --yes --json").success();
    documented::hold(BINARY.as_ref(), &["queue", "purge"], &purged);
    assert_eq!(parsed(&purged), json!({"group": "q", "deleted": 2, "in_progress": 3, "done": true}));
    produce(&broker, 8..9);
    assert_eq!(offsets(&receive(&broker, 9)), [8]);
    assert_eq!(counts(&broker, ["dead", "skipped", "removed"]), [0, 5, 0]);

    cli(&broker, "group reset q --to earliest --yes").success();
    assert!(cli(&broker, "queue move q --offset 5 --to aside").err.contains("no second copy"));
}

#[test]
fn the_routes_of_the_console_do_the_same() {
    let broker = start(4);
    settle(&broker, "reject", &receive(&broker, 2));
    let call = |method, action: &str, body: Value| {
        let (mut http, body) = (Http::open(&broker), if body.is_null() { String::new() } else { body.to_string() });
        let headers = [("Content-Type", "application/json")];
        http.send(method, &format!("/v1/admin/groups:{action}?group=q"), &headers, body.as_bytes());
        let response = http.receive();
        assert_eq!(response.status, 200, "{action}: {}", response.json());
        response.json()
    };
    let listed = call("GET", "records", Value::Null);
    assert!(listed["dead"][1]["value"] == "1" && listed["waiting"][0]["offset"] == 2, "{listed}");
    call("POST", "redriveRecord", json!({"offset": 0}));
    call("POST", "moveRecord", json!({"topic": "t", "partition": 0, "offset": 1, "to": "t"}));
    call("POST", "removeRecord", json!({"offset": 2}));
    assert_eq!(shown(&broker, ""), ["0 waiting", "3 waiting", "4 waiting"]);
    assert_eq!(call("POST", "purge", json!({}))["deleted"], 3);
}

#[test]
fn a_restored_backup_has_the_dead_records() {
    let (broker, folder) = (start(3), tempfile::tempdir().unwrap());
    settle(&broker, "reject", &receive(&broker, 2)[1..]);
    cli(&broker, &format!("backup create {}", folder.path().join("b").display())).success();
    let restored = crate::program::broker().http().start();
    cli(&restored, &format!("backup restore {}", folder.path().join("b").display())).success();
    assert_eq!(shown(&restored, " --dead"), ["1 rejected"]);
}

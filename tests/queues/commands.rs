//! `queue work` finishes a job only when its command has, and a failing job harms no other.

use harness::{Broker, Process, topics, until};
use serde_json::json;

use super::worker::*;
use crate::{
    program::{CommandOutput, cli},
    replay::setup::{command, run},
};

fn work(broker: &Broker, options: &str, script: &str) -> CommandOutput {
    run(broker, &format!(r#"queue work q t {options} -- sh -c "{script}""#))
}

#[test]
fn only_the_exit_code_0_accepts_a_job() {
    let broker = start(200);
    cli(&broker, "queue set q --max-attempts 2 --lock 2s").success();
    run(&broker, "queue work q t -- ./missing").fails_with("cannot run ./missing");
    assert_eq!(work(&broker, "-n 2", "cat; echo :$JOB_OFFSET:$JOB_ATTEMPT").success(), "0:0:1\n1:1:1\n");
    work(&broker, "-n 1", "exit 3").fails_with("offset 2, attempt 1: the command has failed (exit status: 3)");
    work(&broker, "-n 1 --timeout 200ms", "sleep 600; true").fails_with("offset 2, attempt 2: the command was killed");
    let slow = work(&broker, "-n 1 --json", "sleep 3; cat").json();
    assert_eq!((&slow["offset"], &slow["accepted"]), (&json!(3), &json!(true)), "the lock is renewed");
    assert_eq!(work(&broker, "", "kill $PPID; sleep 0.3; cat").success(), "4", "a signal lets the job finish");
    work(&broker, "", "kill -9 $PPID");
    until("the job of the dead worker waits again", || {
        counts(&broker, ["accepted", "exhausted", "waiting"]) == [4, 1, 195]
    });
    assert!(cli(&broker, "consume t --queue q -n 1").err.contains("tidemark queue work"));
}

#[test]
fn a_closed_output_costs_no_attempt() {
    let (broker, (_, closed)) = (start(9), std::io::pipe().unwrap());
    let output = command(broker.kafka(), "queue work q t -n 9 -- cat").stdout(closed).output().unwrap();
    CommandOutput::of(output).fails_with("output is closed");
    assert_eq!(receive(&broker, 1)[0]["delivery_count"], 1);
}

#[test]
fn a_worker_outlasts_its_broker() {
    let mut broker = start(1);
    let worker = Process::start(command(broker.kafka(), "queue work q t -- true"));
    until("the first job is done", || cli(&broker, "queue describe q --json").out.contains(r#""accepted":1"#));
    broker.kill();
    // Its client first tries for a minute by itself.
    let has_noticed = || worker.printed().contains("keeps trying").then_some(());
    harness::eventually("the worker notices", std::time::Duration::from_secs(120), has_noticed);
    let broker = broker.restart_in_place();
    produce(&broker, 1..3);
    until("the others are done", || counts(&broker, ["accepted"]) == [3]);
}

#[test]
fn with_two_attempts_a_poison_job_dies_alone() {
    let broker = start(50);
    cli(&broker, "queue set q --max-attempts 2").success();
    while let Some(jobs) = Some(receive(&broker, 50)).filter(|jobs| !jobs.is_empty()) {
        settle(&broker, if offsets(&jobs).contains(&7) { "release" } else { "acknowledge" }, &jobs);
    }
    assert_eq!(counts(&broker, ["accepted", "exhausted"]), [49, 1]);
}

#[test]
fn a_redrive_takes_a_removed_original_from_its_letter() {
    let broker = start(0);
    cli(&broker, "queue set q --dead-letters dlq.t").success();
    ["a:1", "b:2"].iter().for_each(|job| drop(cli(&broker, &format!("produce t {job} -k : -H site=7")).success()));
    settle(&broker, "reject", &receive(&broker, 9));
    letters(&broker, 2);
    topics::delete_below(&broker, "t", 0, 1);
    cli(&broker, "topic config set t max.message.bytes=80").success();
    cli(&broker, "queue redrive q").fails_with("2 not redriven, because an original has left the log and cannot");
    cli(&broker, "topic config set t max.message.bytes=8000").success();
    for expected in [[2, 1], [0, 0]] {
        let report = cli(&broker, "queue redrive q --json").json();
        assert_eq!(["redriven", "appended"].map(|name| report[name].as_i64().unwrap()), expected);
    }
    let jobs = receive(&broker, 9);
    assert_eq!(offsets(&jobs), [1, 2]);
    assert_eq!([&jobs[1]["key"], &jobs[1]["value"], &jobs[1]["headers"][0]["value"]], ["a", "1", "7"]);
    settle(&broker, "reject", &jobs);
    letters(&broker, 4);
    topics::delete_below(&broker, "t", 0, 3);
    cli(&broker, "topic config set t cleanup.policy=compact").success();
    cli(&broker, "queue redrive q").fails_with("the topic is compacted");
}

#[test]
fn queues_are_listed_and_deleted_apart_from_consumer_groups() {
    let broker = start(5);
    cli(&broker, "group reset readers --topic t --to earliest -y").success();
    work(&broker, "-n 2", "true").success();
    let only = cli(&broker, "queue list --json").json();
    assert_eq!((&only["group"], &only["waiting"]), (&json!("q"), &json!(3)));
    cli(&broker, "queue delete readers").fails_with("not a queue");
    cli(&broker, "queue remove q").success();
    assert_eq!(cli(&broker, "queue list").success(), "");
}

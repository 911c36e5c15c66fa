//! Queues on three brokers, and on mirrored copies.

use std::collections::BTreeSet;

use harness::{Process, topics, until};
use serde_json::json;

use super::worker::*;
use crate::{
    brokers::ThreeBrokers,
    program::{self, broker, cli},
};

fn three_brokers() -> ThreeBrokers {
    let three = ThreeBrokers::start_with(|_, options| options.http());
    cli(three.broker(1), "topic create t -p 3 --replication-factor 3").success();
    for (partition, number) in (0..3).cycle().zip(0..24) {
        cli(three.broker(1), &format!("produce t {number} --partition {partition}")).success();
    }
    three
}

#[test]
fn a_confirmed_acknowledgement_survives_the_loss_of_each_broker_and_of_all() {
    let (mut three, mut accepted) = (three_brokers(), BTreeSet::new());
    for victims in [&[1][..], &[2], &[3], &[1, 2, 3]] {
        for step in 0..2 {
            let running: Vec<_> = three.all_running().collect();
            until("a record is accepted through another node", || {
                let response = post(running[0], "receive", &json!({"lock": "5s"})).json();
                let Some(records) = response["records"].as_array().filter(|records| !records.is_empty()) else {
                    return false;
                };
                let value = records[0]["value"].as_str().unwrap().to_owned();
                assert!(!accepted.contains(&value), "{value} has returned");
                post(running[1], "acknowledge", &receipts(records)).status == 200 && accepted.insert(value)
            });
            if step == 0 {
                victims.iter().for_each(|id| three.kill(*id));
            }
            if (step == 0) == (victims.len() == 3) {
                three.start_again(victims);
            }
        }
    }
    let worker = Process::start(program::against(three.bootstrap(), &["consume", "t", "--queue", "q"]));
    until("all are accepted", || counts(three.broker(2), ["accepted"]) == [24]);
    assert!(worker.printed().lines().all(|line| !accepted.contains(line)), "{}", worker.printed());
}

#[test]
fn a_reset_and_a_deletion_reach_all_leaders_before_they_are_confirmed() {
    let three = three_brokers();
    cli(three.broker(1), "queue set q --dead-letters dlq.t").success();
    settle(three.broker(2), "reject", &receive(three.broker(1), 99));
    assert_eq!(letters(three.broker(3), 24).len(), 24);
    assert_eq!(three.partitions("dlq.t")[0]["replicas"].as_array().unwrap().len(), 3);
    for line in ["queue redrive q", "group reset q --to earliest --yes", "group delete q"] {
        cli(three.broker(1), line).success();
        let records = receive(three.broker(3), 99);
        assert!(
            records.len() == 24 && records.iter().all(|record| record["delivery_count"] == 1),
            "{line}: {records:?}"
        );
    }
}

#[test]
fn a_queue_works_on_a_copy_with_a_gap() {
    let (_edge, core) = topics::copy_with_gap(&broker().http());
    cli(&core, "queue set q --dead-letters dlq.t").success();
    let records = receive(&core, 9);
    assert_eq!((offsets(&records), counts(&core, ["skipped"])), (vec![0, 1, 5, 6], [3]));
    settle(&core, "acknowledge", &records[..3]);
    settle(&core, "reject", &records[3..]);
    letters(&core, 1);
    cli(&core, "queue redrive q").success();
    let core = core.restart();
    assert_eq!(offsets(&receive(&core, 9)), [6]);
}

#[test]
fn a_queue_follows_a_promotion_and_the_failback() {
    let (edge, core) = (start(6), broker().http().start());
    settle(&edge, "acknowledge", &receive(&edge, 2));
    cli(&core, "produce other x").success();
    cli(&core, "consume other --group taken -n 1").success();
    cli(&edge, "consume t --queue taken -n 1").success();
    let (from, to) = (edge.kafka(), core.kafka());
    let mirror = program::start(&format!("mirror run --from {from} --to {to} --topics t"));
    until("the offsets are mirrored", || cli(&core, "consume __mirror_state -k =").out.contains("share-group/taken="));
    until("the records are mirrored", || cli(&core, "consume t").out.lines().count() == 6);
    drop(mirror);
    let promoted = cli(&core, &format!("mirror promote t --to {to} --now")).success();
    assert!(
        promoted.contains("\"q\" continues at partition:offset 0:2") && promoted.contains("\"taken\" was not moved"),
        "{promoted}"
    );
    produce(&core, 6..8);
    assert_eq!(cli(&core, "consume t --queue q -n 5").success(), "2\n3\n4\n5\n6\n");
    let _back = program::start(&format!("mirror reverse t --from {to} --to {from}"));
    until("the new records are back", || cli(&edge, "consume t").out.lines().count() == 8);
    cli(&edge, &format!("mirror promote t --from {to} --to {from}")).success();
    assert_eq!(receive(&edge, 9).iter().map(|record| &record["value"]).collect::<Vec<_>>(), ["7"]);
}

#[test]
fn a_partition_without_a_leader_is_named_and_the_others_are_served() {
    let mut three = ThreeBrokers::start_with(|_, options| options.http());
    cli(three.broker(1), "topic create t -p 3 --replication-factor 1").success();
    let lost = three.leader("t");
    until("the queue exists", || post(three.broker(1), "receive", &json!({})).status == 200);
    three.stop(lost);
    let other = three.broker(lost % 3 + 1);
    until("the partition is named", || {
        post(other, "receive", &json!({})).json().to_string().contains("t-0 has no leader")
    });
    cli(other, "produce t x --partition 1").success();
    assert_eq!(receive(other, 9).len(), 1);
    cli(other, "queue describe q").fails_with("incomplete");
}

//! Batches that cannot be decoded, and how their losses are counted.

use harness::{Broker, requests, topics, until};
use tidemark_record::{Compression, HEADER_LEN};

use super::sites::count;
use crate::{
    edge::sites::{core, join, site},
    fleet::setup::{acknowledge, await_output, cli, expire},
    mqtt::setup::{client, power_cut, resume},
};

/// The broker does not decompress a batch, so it accepts this one.
pub fn produce_undecodable(leader: &Broker, topic: &str, records: usize) {
    let batch = topics::batch(Compression::Gzip, vec![(harness::now_ms(), "lost"); records]);
    let batch = requests::changed(&batch, &[(HEADER_LEN, b"not gzip")]);
    assert_eq!(requests::produce(&mut leader.connect(), topic, -1, batch).error_code, 0);
}

fn await_counts(broker: &Broker, expected: &[i64]) {
    until(&format!("the losses have {expected:?} records"), || {
        let listed = cli(broker, "cluster losses --json").out;
        let count = |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["records"].as_i64().unwrap();
        let mut counts: Vec<_> = listed.lines().map(count).collect();
        counts.sort_unstable();
        counts == expected
    });
}

#[test]
fn each_batch_that_subscribers_skip_is_counted_once() {
    let broker = site("--mqtt 127.0.0.1:0").start();
    let mut readers = [(); 2].map(|()| client(&broker).subscribed("#", 1));
    let mut skip = |records| {
        client(&broker).publish("a", "before");
        produce_undecodable(&broker, "mqtt", records);
        client(&broker).publish("a", "after");
        for reader in &mut readers {
            reader.gets("before");
            reader.gets("after");
        }
    };
    skip(50);
    skip(1);
    await_counts(&broker, &[1, 50]);
    acknowledge(&broker);
    (0..13).for_each(|_| skip(2));
    await_counts(&broker, &[2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 6]);
}

#[test]
fn acknowledged_batches_stay_acknowledged_when_another_reader_meets_them() {
    let broker = site("--mqtt 127.0.0.1:0").start();
    drop(resume(&broker, "late").subscribed("#", 1));
    let mut reader = client(&broker).subscribed("#", 1);
    client(&broker).publish("a", "before");
    (0..13).for_each(|_| produce_undecodable(&broker, "mqtt", 2));
    client(&broker).publish("a", "after");
    reader.gets("before");
    reader.gets("after");
    await_counts(&broker, &[2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 6]);
    acknowledge(&broker);

    let broker = broker.restart();
    let mut late = resume(&broker, "late");
    late.gets("before");
    late.gets("after");
    assert_eq!(cli(&broker, "cluster losses --json").out, "");
}

#[test]
fn the_loss_of_a_session_is_stored_before_the_session_gets_the_next_message() {
    let broker = site("--mqtt 127.0.0.1:0").start();
    client(&broker).publish("a", "first");
    drop(resume(&broker, "away").subscribed("#", 1));
    let broker = broker.restart();
    client(&broker).publish("a", "deleted");
    expire(&broker, "mqtt", -1);
    client(&broker).publish("a", "next");
    resume(&broker, "away").gets("next");
    let losses = cli(&power_cut(broker), "cluster losses").out;
    assert!(losses.contains("subscribers may have missed messages"), "{losses}");
}

#[test]
fn the_loss_of_skipped_responses_survives_a_kill() {
    const RESPONSES: &str = "hono.command_response.acme";
    let mut core = core("").start();
    let edge = join(&core, "plant", "");
    cli(&core, "tenant add acme --edge plant").success();
    await_output(&edge, "topic list", RESPONSES);
    for records in 1..=3 {
        produce_undecodable(&edge, RESPONSES, records);
        until("the batch is skipped", || core.printed().contains(&format!("up to {records} responses were skipped")));
        // The position is stored within this time, unless it waits for the loss.
        std::thread::sleep(std::time::Duration::from_millis(100));
        core.kill();
        core = core.restart();
    }
    await_counts(&core, &[1, 2, 3]);
}

#[test]
fn a_broker_without_any_state_records_what_its_subscribers_skip() {
    let broker = site("--mqtt 127.0.0.1:0").http().start();
    let mut reader = client(&broker).subscribed("#", 1);
    client(&broker).publish("a", "before");
    reader.gets("before");
    assert_eq!(count(&broker.metrics(), "jobs_running", "losses"), 0);
    produce_undecodable(&broker, "mqtt", 7);
    until("the loss is recorded", || count(&broker.metrics(), "job_steps_total", "losses") > 0);
    await_counts(&power_cut(broker), &[7]);
}

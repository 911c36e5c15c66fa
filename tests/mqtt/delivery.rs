//! Messages between MQTT and the log: rules, retained messages, slow subscribers and shared subscriptions.

use std::{collections::BTreeSet, time::Duration};

use harness::{mqtt::*, until};
use serde_json::json;

use super::setup::*;
use crate::program::cli;

#[test]
fn a_message_is_a_record_and_a_record_is_a_message() {
    let broker =
        options().set("tidemark.mqtt.map", "plant/{site}/{machine}/# plant-{site} {machine},secret/# -").start();
    let (mut all, mut publisher) = (client(&broker).subscribed("#", 1), resume(&broker, "pump"));
    let properties = [
        &[0x26][..],
        &text("mqtt-client"),
        &text("forged"),
        &[3],
        &text("text/plain"),
        &[0x26],
        &text("a"),
        &text("b"),
    ]
    .concat();
    let sent = Message { properties, ..Message::new(QOS1, "plant/7/m1/temp", "21.5") };
    assert_eq!(publisher.try_publish(&sent), Some(0));
    assert_eq!(all.receive(), sent);
    let expected = json!({"key": "m1", "value": "21.5", "mqtt-topic": sent.topic, "mqtt-client": "pump", "mqtt-qos": "1", "content-type": "text/plain", "a": "b"});
    assert_has(&records(&broker, "plant-7")[0], &expected);

    for line in ["plant/7/m1:forged", "secret/a:forged", "a/#:wild", "valve:open"] {
        cli(&broker, &format!("produce mqtt {line} -k :")).success();
    }
    all.gets("open");
    assert_eq!(
        ["secret/a", "plant/a b/m"].map(|topic| publisher.try_publish(&Message::new(QOS1, topic, ""))),
        [Some(0x87), Some(0x90)]
    );
    assert_eq!(publisher.try_subscribe("secret/+", 0), Some(0x87));

    cli(&broker, "topic alter mqtt -p 2").success();
    cli(&broker, "produce mqtt a:grown -k : --partition 1").success();
    all.gets("grown");
    cli(&broker, "topic delete plant-7").success();
    publisher.publish("plant/7/m1", "again");
    all.gets("again");
}

#[test]
fn a_volatile_topic_keeps_messages_off_the_disk_and_sessions_survive_its_loss() {
    let mut broker = options().set("tidemark.mqtt.map", "live/# live").start();
    cli(&broker, "topic create live --config tidemark.storage=volatile").success();
    let mut listener = resume(&broker, "a").subscribed("live/#", 1);
    client(&broker).publish("live/x", "fleeting-payload");
    listener.gets("fleeting-payload");
    listener.disconnect();
    broker.terminate();
    let search = std::process::Command::new("grep").args(["-rq", "fleeting-payload"]).arg(broker.data()).status();
    assert_eq!(search.unwrap().code(), Some(1));
    let broker = broker.restart();
    ["1", "2"].iter().for_each(|payload| client(&broker).publish("live/x", payload));
    resume(&broker, "a").gets("1 2");
}

#[test]
fn retained_messages_survive_a_power_cut_and_an_interrupted_subscription() {
    let broker = options().start();
    let mut publisher = client(&broker);
    for (topic, payload) in
        [("a", "1"), ("a/b", "old"), ("a/b", "2"), ("a/c", "3"), ("a/d", "gone"), ("a/d", ""), ("ab", "other")]
    {
        retain(&mut publisher, topic, payload);
    }
    let broker = power_cut(broker);
    let mut narrow =
        Connect { properties: &[0x21, 0, 1], ..Connect::persistent("s") }.to(broker.port("mqtt")).subscribed("a/#", 1);
    assert_eq!(narrow.peek().flags, QOS1 | RETAIN);
    narrow.disconnect();
    let (mut again, mut without) = (resume(&broker, "s"), client(&broker).subscribed("a/#", 0x21));
    again.gets("1 2 3");
    retain(&mut client(&broker), "a", "live");
    again.gets("live");
    assert_eq!(without.receive(), Message::new(QOS1, "a", "live"));
}

#[test]
fn a_subscriber_that_stops_reading_delays_nobody_and_loses_nothing() {
    let broker = options().start();
    let [mut stalled, mut quick] = [0, 1].map(|qos| client(&broker).subscribed("bulk", qos));
    let (mut publisher, payload) = (client(&broker), |number| format!("{number:0>50000}"));
    for number in 0..400 {
        publisher.publish("bulk", &payload(number));
        assert!(quick.receive().payload == payload(number));
    }
    for number in 0..450 {
        assert!(stalled.receive().payload == payload(number), "{number}");
        if number >= 350 {
            publisher.publish("bulk", &payload(number + 50));
        }
    }
    assert!(metric(&broker, "mqtt_backlog_reads_total") > 0);
}

#[test]
fn messages_at_qos_0_are_stored_although_their_client_leaves_at_once() {
    let broker = options().start();
    let mut subscriber = client(&broker).subscribed("a", 0);
    let all: Vec<_> = (0..5000).flat_map(|number| Message::new(0, "a", &number.to_string()).encode(false)).collect();
    client(&broker).send(&all);
    (0..5000).for_each(|number| subscriber.gets(&number.to_string()));
}

#[test]
fn a_shared_subscription_gives_each_message_to_one_member_and_ends_with_the_last() {
    const FILTER: &str = "$share/workers/jobs/+";
    let broker = options().start();
    let (mut lazy, mut busy, mut publisher) =
        (client(&broker).subscribed(FILTER, 1), resume(&broker, "busy").subscribed(FILTER, 1), client(&broker));
    for number in 0..10 {
        publisher.publish("jobs/a", &number.to_string());
        publisher.publish("other", "no");
    }
    let mut done: BTreeSet<_> = (0..5).map(|_| busy.receive().payload).collect();
    let held: BTreeSet<_> = (0..5).map(|_| lazy.peek().payload).collect();
    assert!(held.is_disjoint(&done) && !busy.has_input(Duration::from_millis(200)));
    drop(lazy);
    done.extend((0..5).map(|_| busy.receive().payload));
    assert_eq!(done, (0..10).map(|number| number.to_string()).collect());
    busy.disconnect();

    publisher.publish("jobs/a", "waiting");
    let broker = power_cut(broker);
    let mut busy = resume(&broker, "busy");
    busy.gets("waiting");
    busy.send(&packet(0xA2, &[&[0, 1, 0], &text(FILTER)]));
    busy.expect(0xB0);
    busy.publish("jobs/a", "unwanted");
    until("the group is gone", || !cli(&broker, "group list").out.contains(FILTER));
    let mut late = client(&broker).subscribed(FILTER, 1);
    busy.publish("jobs/a", "new");
    late.gets("new");
}

#[test]
fn a_shared_subscription_keeps_the_backlog_of_a_topic_that_appears_while_its_members_are_away() {
    const FILTER: &str = "$share/workers/jobs/+";
    let broker = options().start();
    resume(&broker, "away").subscribed(FILTER, 1).disconnect();
    client(&broker).publish("jobs/a", "waiting");
    client(&broker).subscribed(FILTER, 1).gets("waiting");
}

#[test]
fn a_refused_message_is_not_retained() {
    let broker = options().start();
    cli(&broker, "topic create mqtt --config max.message.bytes=1000").success();
    let mut publisher = client(&broker);
    retain(&mut publisher, "a", "kept");
    assert_eq!(publisher.try_publish(&Message::new(QOS1 | RETAIN, "a", &"x".repeat(5000))), Some(0x83));
    client(&broker).subscribed("a", 1).gets("kept");
}

#[test]
fn publishers_continue_in_a_topic_that_returns_with_fewer_partitions() {
    let broker = options().start();
    let mut publisher = client(&broker);
    for step in ["topic create mqtt --partitions 50", "topic delete mqtt"] {
        cli(&broker, step).success();
        (0..10).for_each(|number| publisher.publish(&number.to_string(), "x"));
    }
    assert_eq!(records(&broker, "mqtt").len(), 10);
}

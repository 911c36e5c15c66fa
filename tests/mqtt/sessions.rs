//! Persistent sessions, QoS 2 and wills on one broker that loses its power.

use harness::{mqtt::*, until};

use super::setup::*;
use crate::program::cli;

#[test]
fn a_returning_client_gets_its_repeats_and_then_its_backlog() {
    let broker = options().start();
    let (narrow, mut publisher) = (Connect { properties: &[0x21, 0, 1], ..Connect::persistent("s") }, client(&broker));
    publisher.publish("a", "early");
    let mut subscriber = narrow.to(broker.port("mqtt")).subscribed("a", 1);
    [("a", "1"), ("a", "2"), ("b", "early")].iter().for_each(|(topic, payload)| publisher.publish(topic, payload));
    let first = subscriber.peek();
    subscriber.subscribed("b", 1).disconnect();
    publisher.send(&Message::new(0, "a", "unqueued").encode(false));
    publisher.publish("b", "3");

    let broker = power_cut(broker);
    let mut subscriber = resume(&broker, "s");
    assert!(subscriber.has_session);
    assert_eq!(subscriber.receive(), Message { flags: QOS1 | DUP, ..first });
    subscriber.gets("2 3");
    let clean = Connect { id: "s", ..Connect::default() }.to(broker.port("mqtt"));
    assert_eq!((subscriber.end(), clean.has_session, resume(&broker, "s").has_session), (Some(0x8E), false, false));
}

#[test]
fn a_returning_client_gets_its_messages_without_reading_those_of_others() {
    let broker = crate::program::broker().http().set("tidemark.mqtt.listeners", "127.0.0.1:0").start();
    let mut publisher = client(&broker);
    publisher.publish("first", "");
    resume(&broker, "s").subscribed("cmd/s/#", 1).subscribed("all", 1).disconnect();
    for (topic, payload) in [("cmd/s", "1"), ("all", "2"), ("cmd/s/a/b", "3")] {
        (0..10).for_each(|_| publisher.publish("cmd/other", &"x".repeat(60_000)));
        publisher.publish(topic, payload);
    }
    until("the backlog is indexed", || !harness::files::files(&broker.data().join("mqtt-0"), ".keys").is_empty());

    let broker = power_cut(broker);
    resume(&broker, "s").gets("1 2 3");
    assert!(metric(&broker, "response_bytes_total") < 60_000);
}

#[test]
fn messages_that_were_deleted_before_their_delivery_are_counted() {
    let broker = options().start();
    resume(&broker, "s").subscribed("a", 1).disconnect();
    ["1", "2", "3"].iter().for_each(|payload| client(&broker).publish("a", payload));
    harness::topics::delete_below(&broker, "mqtt", 0, 2);
    resume(&broker, "s").gets("3");
    assert_eq!(metric(&broker, "mqtt_missed_offsets_total"), 2);
}

#[test]
fn qos_2_holds_with_a_power_cut_after_each_packet() {
    let (broker, sent) = (options().start(), Message::new(QOS2, "a", "once"));
    let mut subscriber = resume(&broker, "s").subscribed("a", 2);
    assert_eq!(resume(&broker, "p").try_publish(&sent), Some(0));
    let first = subscriber.peek();

    let broker = power_cut(broker);
    let [mut publisher, mut subscriber] = ["p", "s"].map(|id| resume(&broker, id));
    assert_eq!(publisher.try_publish(&Message { flags: QOS2 | DUP, ..sent.clone() }), Some(0));
    publisher.ack(PUBREL, 1);
    assert_eq!(publisher.expect(PUBCOMP), 0);
    assert_eq!(subscriber.peek(), Message { flags: QOS2 | DUP, ..first.clone() });
    subscriber.ack(PUBREC, first.id);
    subscriber.expect(PUBREL);

    let broker = power_cut(broker);
    let [mut publisher, mut subscriber] = ["p", "s"].map(|id| resume(&broker, id));
    subscriber.expect(PUBREL);
    subscriber.ack(PUBCOMP, first.id);
    assert_eq!(publisher.try_publish(&sent), Some(0), "after PUBCOMP, the same id and content are a new message");
    assert_eq!(subscriber.peek().flags, QOS2);
    assert_eq!(cli(&broker, "consume mqtt").success(), "once\nonce\n");
}

#[test]
fn a_will_is_published_when_it_is_due_and_only_then() {
    let broker = options().start();
    let mut watcher = resume(&broker, "watcher").subscribed("gone", 1);
    let with_will = |id, delay_s, expiry_s| {
        Connect { id, expiry_s, will: Some(("gone", delay_s)), ..Connect::default() }.to(broker.port("mqtt"))
    };
    with_will("polite", 0, 0).disconnect();
    drop(with_will("returning", 3600, 7200));
    resume(&broker, "returning").disconnect();
    for (id, delay_s, expiry_s) in [("dropped", 0, 0), ("delayed", 1, 3600), ("expired", 3600, 1)] {
        drop(with_will(id, delay_s, expiry_s));
        watcher.gets(id);
    }
    assert!(resume(&broker, "delayed").has_session && !resume(&broker, "expired").has_session);
    with_will("asking", 0, 0).send(&[0xE0, 1, 4]);
    watcher.gets("asking");
    Connect { id: "asking", ..Connect::default() }.to(broker.port("mqtt")).disconnect();
    let _connected = with_will("powerless", 0, 0);
    watcher.disconnect();
    resume(&power_cut(broker), "watcher").gets("powerless");
}

#[test]
fn a_stopping_broker_stores_the_positions_and_ended_sessions_leave_nothing() {
    let mut broker = options().start();
    let mut subscriber = resume(&broker, "s").subscribed("a", 1);
    client(&broker).publish("a", "1");
    subscriber.gets("1");
    subscriber.publish("b", "follows PUBACK");
    assert!(broker.terminate().success());
    assert_eq!(subscriber.end(), Some(0x8B));
    let broker = broker.restart();
    client(&broker).publish("a", "2");
    Connect { expiry_s: 1, ..Connect::persistent("s") }.to(broker.port("mqtt")).gets("2");
    // Each row counts at least 100 bytes, and the one with the broker's rules stays.
    until("the session has expired", || metric(&broker, "mqtt_sessions_bytes") < 200);
}

#[test]
fn a_repeat_at_qos_2_is_recognised_behind_a_newer_message() {
    let (broker, sent) = (options().start(), Message::new(QOS2, "a", "once"));
    let mut publisher = resume(&broker, "p");
    // The message is committed, but the session that would remember it is refused.
    cli(&broker, "topic config set __tidemark_mqtt_sessions max.message.bytes=1").success();
    assert_eq!(publisher.try_publish(&sent), None);
    cli(&broker, "topic config set __tidemark_mqtt_sessions max.message.bytes=1000000").success();
    let mut publisher = resume(&broker, "p");
    for message in [Message { id: 2, ..Message::new(QOS2, "a", "newer") }, Message { flags: QOS2 | DUP, ..sent }] {
        assert_eq!(publisher.try_publish(&message), Some(0));
    }
    assert_eq!(cli(&broker, "consume mqtt").success(), "once\nnewer\n");
}

//! A subscriber ends with the newest state, whatever happens to publishers and brokers.

use std::{collections::BTreeMap, thread};

use harness::{Broker, mqtt::*, until};
use rustix::process::Signal;

use super::setup::{client, metric, options, records, resume, retain, three};
use crate::program::tidemark_with;

fn burst(client: &mut Mqtt, messages: impl Iterator<Item = Message>) {
    client.send(&messages.flat_map(|message| message.encode(false)).collect::<Vec<_>>());
}

fn state(broker: &Broker, name: &str) -> String {
    client(broker).subscribed(name, 0).receive().payload
}

#[test]
fn a_returning_session_gets_the_retained_message_after_its_backlog() {
    let broker = options().start();
    resume(&broker, "s").subscribed("state", 1).disconnect();
    let mut publisher = client(&broker);
    burst(&mut publisher, (0..5000).map(|_| Message::new(0, "other", &"x".repeat(200))));
    retain(&mut publisher, "state", "Offline");
    burst(&mut publisher, [Message::new(RETAIN, "state", "Online")].into_iter());
    publisher.disconnect();
    let mut session = Mqtt::open(broker.port("mqtt")).unwrap();
    session.send(&[Connect::persistent("s").encode(), packet(0x82, &[&[0, 1, 0], &text("state"), &[1]])].concat());
    [0x20, 0x90].into_iter().for_each(|first| _ = session.expect(first));
    client(&broker).publish("state", "later");
    session.gets("Offline Online later");
}

#[test]
fn a_connection_that_is_replaced_finishes_what_its_client_has_sent() {
    let three = three();
    retain(&mut client(three.broker(1)), "first", "creates the topics");
    let device = Connect { id: "device", will: Some(("gone", 0)), ..Connect::default() };
    for next in [1, 2] {
        let mut first = device.to(three.broker(1).port("mqtt"));
        burst(&mut first, (0..500).map(|number| Message::new(RETAIN, &format!("{next}/{number}"), "x")));
        first.send(&[0xE0, 0]);
        device.to(three.broker(next).port("mqtt")).disconnect();
        let mut subscriber = client(three.broker(3)).subscribed(&format!("{next}/#"), 0);
        (0..500).for_each(|_| assert_eq!(subscriber.receive().flags, RETAIN));
    }
    assert_eq!(records(three.broker(1), "mqtt").len(), 1001, "no will was published");
}

#[test]
fn publishers_on_two_brokers_retain_what_was_delivered_last() {
    let three = three();
    let mut live = client(three.broker(3)).subscribed("#", 0);
    thread::scope(|scope| {
        for (id, mut publisher) in [1, 2].map(|id| (id, client(three.broker(id)))) {
            scope.spawn(move || (0..100).for_each(|name| retain(&mut publisher, &name.to_string(), &id.to_string())));
        }
    });
    let last = |client: &mut Mqtt, count| {
        (0..count).map(|_| client.receive()).map(|one| (one.topic, one.payload)).collect::<BTreeMap<_, _>>()
    };
    assert_eq!(last(&mut live, 200), last(&mut client(three.broker(1)).subscribed("#", 0), 100));
}

#[test]
fn a_paused_broker_writes_nothing_over_the_value_of_a_newer_connection() {
    let (three, device) = (three(), Connect { id: "device", ..Connect::default() });
    let mut old = device.to(three.broker(1).port("mqtt"));
    retain(&mut old, "state", "first");
    three.broker(1).signal(Signal::STOP);
    burst(&mut old, (0..50).map(|_| Message::new(RETAIN, "state", "old")));
    let message = Message::new(QOS1 | RETAIN, "state", "new");
    until("the device has moved", || {
        device.try_to(three.broker(2).port("mqtt")).is_ok_and(|mut new| new.try_publish(&message) == Some(0))
    });
    three.broker(1).signal(Signal::CONT);
    old.end();
    assert_eq!(state(three.broker(3), "state"), "new");
    assert_eq!(records(three.broker(3), "mqtt").last().unwrap()["value"], "new");
}

#[test]
fn the_will_from_a_killed_broker_comes_before_a_newer_retained_message() {
    let mut three = three();
    let device = |id, name| Connect { id, will: Some((name, 0)), retains_will: true, ..Connect::default() };
    let [mut old, _other] =
        [device("Offline", "state"), device("other", "other")].map(|one| one.to(three.broker(1).port("mqtt")));
    let mut live = client(three.broker(3)).subscribed("state", 1);
    retain(&mut client(three.broker(2)), "state", "foreign");
    retain(&mut old, "state", "still-connected");
    three.kill(1);
    retain(&mut client(three.broker(2)), "state", "Online");
    live.gets("foreign still-connected Offline Online");
    assert_eq!([state(three.broker(3), "other"), state(three.broker(3), "state")], ["other", "Online"]);
}

#[test]
fn a_kafka_producer_cannot_retain_and_an_idle_partition_is_not_read() {
    let broker = options().start();
    let mut publisher = client(&broker);
    retain(&mut publisher, "a", "genuine");
    let open = metric(&broker, "mqtt_retained_bytes");
    let copy = crate::program::cli(&broker, "consume mqtt --json").success().replace("genuine", "forged");
    tidemark_with(&broker, &["produce", "mqtt", "--json"], &copy).success();
    assert_eq!(state(&broker, "a"), "genuine");
    until("the window is closed", || metric(&broker, "mqtt_retained_bytes") < open);
    retain(&mut publisher, "a", "again");
    assert_eq!(state(&broker, "#"), "again");
}

#[test]
fn a_volatile_topic_retains_messages_although_its_offsets_begin_again() {
    let mut broker = options().start();
    crate::program::cli(&broker, "topic create mqtt --config tidemark.storage=volatile").success();
    for payloads in [["1", "2"], ["3", "4"], ["5", "6"]] {
        payloads.iter().for_each(|payload| retain(&mut client(&broker), "a", payload));
        broker = super::setup::power_cut(broker);
    }
    assert_eq!(state(&broker, "a"), "6");
}

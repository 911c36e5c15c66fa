//! Messages that can never be accepted, from clients that cannot be told.

use harness::{Broker, BrokerOptions, mqtt::*};

use super::setup::{client, metric, options, records};
use crate::program::cli;

fn strict() -> BrokerOptions {
    options()
        .set("tidemark.mqtt.map", "secret/# -,small/# small,missing/# missing")
        .set("auto.create.topics.enable", "false")
}

fn started(options: BrokerOptions) -> Broker {
    let broker = options.start();
    ["topic create mqtt", "topic create small --config max.message.bytes=1000"]
        .iter()
        .for_each(|line| drop(cli(&broker, line).success()));
    broker
}

fn sensor(broker: &Broker) -> Mqtt {
    Connect { is_v3: true, ..Connect::persistent("sensor-7") }.to(broker.port("mqtt"))
}

fn hopeless(flags: u8) -> [Message; 4] {
    [("secret/a", 1), ("camera", 1_200_000), ("small/a", 5000), ("$SYS/broker/uptime", 1)]
        .map(|(name, len)| Message::new(flags, name, &"x".repeat(len)))
}

#[test]
fn a_client_that_is_disconnected_again_and_again_is_reported() {
    let broker = started(strict());
    let attempt = || hopeless(QOS1).iter().for_each(|message| assert_eq!(sensor(&broker).try_publish(message), None));
    attempt();
    cli(&broker, "cluster status --check").success();
    Connect { is_v3: true, ..Connect::persistent("sensor-8") }.to(broker.port("mqtt")).try_publish(&hopeless(QOS1)[0]);
    attempt();
    let check = cli(&broker, "cluster status --check");
    assert!(check.code == Some(1) && check.out.contains("sensor-8"), "{check:?}");
    for message in hopeless(QOS1) {
        let is_about = |line: &str| {
            ["sensor-7", &message.topic, "tidemark.mqtt.refused=drop"].iter().all(|part| line.contains(part))
        };
        assert!(check.out.lines().any(is_about), "{}", check.out);
    }
    sensor(&broker).publish("camera", "small enough");
    assert!(!cli(&broker, "cluster status").success().contains("camera"));
}

#[test]
fn a_setting_drops_such_messages_but_no_others() {
    let broker =
        started(strict().set("tidemark.mqtt.refused", "drop").set("tidemark.mqtt.retained.bytes.max", "10000"));
    let mut client = sensor(&broker);
    for flags in [0, QOS1, QOS2] {
        for message in hopeless(flags) {
            client.send(&[message.encode(true), Message::new(0, "good", "1").encode(true)].concat());
            if flags > 0 {
                client.expect(if flags == QOS1 { PUBACK } else { PUBREC });
            }
        }
    }
    client.publish("good", "last");
    assert_eq!((records(&broker, "mqtt").len(), metric(&broker, "mqtt_publishes_dropped_total")), (13, 12));
    let retained = |name, len| Message::new(QOS1 | RETAIN, name, &"x".repeat(len));
    assert_eq!(
        [retained("half", 6000), retained("never", 20_000)].map(|message| client.try_publish(&message)),
        [Some(0); 2]
    );
    for passing in [Message::new(QOS1, "missing/a", "1"), retained("full", 6000)] {
        assert_eq!(sensor(&broker).try_publish(&passing), None);
    }
    let mut told = super::setup::client(&broker);
    assert_eq!(hopeless(QOS1).map(|message| told.try_publish(&message).unwrap()), [0x87, 0x83, 0x83, 0x87]);
}

#[test]
fn the_check_fails_while_a_table_refuses_retained_messages_or_subscriptions() {
    let broker = options().set("tidemark.mqtt.retained.bytes.max", "10000");
    let broker = broker.set("tidemark.mqtt.sessions.bytes.max", "3000").start();
    let large = |name| Message::new(QOS1 | RETAIN, name, &"x".repeat(6000));
    assert_eq!(["a", "b"].map(|name| client(&broker).try_publish(&large(name))), [Some(0), Some(0x97)]);
    let mut greedy = Connect::persistent("greedy").to(broker.port("mqtt"));
    assert!((0..100).any(|number| greedy.try_subscribe(&format!("{number:0100}"), 1) != Some(1)));
    let check = || cli(&broker, "cluster status --check").out;
    harness::until("the check names both", || {
        ["retained", "sessions"].iter().all(|table| check().contains(&format!("{table}.bytes.max")))
    });
    super::setup::retain(&mut client(&broker), "a", "");
    harness::until("the table has room", || !check().contains("retained.bytes.max"));
}

#[test]
fn the_brokers_own_names_are_closed_to_clients() {
    let broker = options().set("tidemark.mqtt.sys.interval.seconds", "0").start();
    Connect { will: Some(("$SYS/a", 0)), ..Connect::default() }.to(broker.port("mqtt")).disconnect();
    let (mut publisher, mut subscriber) = (client(&broker), client(&broker).subscribed("$SYS/#", 0));
    for name in ["$SYS", "$SYS/a", "$share/g/a"] {
        assert_eq!(publisher.try_publish(&Message::new(QOS1, name, "x")), Some(0x87));
    }
    cli(&broker, "produce mqtt $SYS/a:forged -k :").success();
    ["$SYSTEM/a", "$SYS/broker/connection/site/state"].iter().for_each(|name| publisher.publish(name, "1"));
    subscriber.gets("1");
}

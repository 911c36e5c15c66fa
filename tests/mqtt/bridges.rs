//! Bridges between two Tidemarks. `tests/compat/mqtt` has Mosquitto on either end.

use std::time::Duration;

use harness::{Broker, free_address, mqtt::*, until};
use tidemark_client::wire::own_topics::MQTT_SESSIONS;

use super::setup::{client, options, power_cut, records, retain, three};
use crate::{
    edge::sites::{await_output, await_values, site},
    program::cli,
};

/// Its port stays the same after a restart.
fn remote(flags: &str) -> Broker {
    site(&format!("--mqtt {} {flags}", free_address())).start()
}

fn add(local: &Broker, remote: &Broker, flags: &str) {
    cli(
        local,
        &format!("mqtt bridge add b {} --set notifications=false --set restart_timeout=1 {flags}", remote.port("mqtt")),
    )
    .success();
}

#[test]
fn a_bridge_of_mosquitto_is_admitted_and_gets_no_echo() {
    let broker = options().set("tidemark.mqtt.map", "$SYS/# -").start();
    let state = "$SYS/broker/connection/b/state";
    let mut connect = Connect { is_v3: true, id: "b", will: Some((state, 0)), ..Connect::default() }.encode();
    connect[8] = 0x84;
    let mut bridge = Mqtt::open(broker.port("mqtt")).unwrap();
    bridge.send(&[connect, packet(0x82, &[&[0, 1], &text("#"), &[0]])].concat());
    [state, "own"].into_iter().for_each(|name| bridge.send(&Message::new(QOS1, name, "1").encode(true)));
    assert_eq!([0x20, 0x90, PUBACK, PUBACK].map(|first| bridge.expect(first)), [0; 4]);
    retain(&mut client(&broker), "other", "2");
    assert_eq!(
        Message::decode(&bridge.read().unwrap(), true),
        Some(Message { id: 0, ..Message::new(RETAIN, "other", "2") })
    );
}

#[test]
fn messages_cross_once_and_wait_in_the_log_with_each_version() {
    for version in ["auto", "mqttv31", "mqttv311 --set try_private=false"] {
        let (local, mut other) = (options().start(), remote(""));
        retain(&mut client(&other), "site/state", "old");
        add(&local, &other, &format!("--both # --qos 2 --remote-prefix site/ --set bridge_protocol_version={version}"));
        await_values(&local, "mqtt", "old");
        client(&local).subscribed("state", 1).gets("old");
        client(&local).publish("a", "1");
        await_values(&other, "mqtt", "old 1");
        client(&other).publish("site/a", "1");
        await_values(&local, "mqtt", "old 1 1");
        other.terminate();
        await_output(&local, "cluster status", "the MQTT bridge b does not work");
        let mut sensor = client(&local);
        sensor.send(&Message::new(0, "a", "2").encode(false));
        retain(&mut sensor, "state", "new");
        assert_eq!(cli(&local, "mqtt clients b --json").out.matches(r#""backlog":2"#).count(), 1);
        let (local, other) = (power_cut(local), other.restart());
        await_output(&local, "mqtt bridge list --json", r#""connected""#);
        client(&other).publish("site/a", "3");
        [&local, &other].into_iter().for_each(|broker| await_values(broker, "mqtt", "old 1 1 2 new 3"));
        cli(&local, "mqtt bridge remove b").success();
        until("both sessions are gone", || {
            [&local, &other].iter().all(|broker| cli(broker, "mqtt clients").out.is_empty())
        });
    }
}

#[test]
fn what_the_other_broker_refuses_is_reported() {
    let (local, other) = (options().start(), remote("--set tidemark.mqtt.packet.bytes.max=1000"));
    assert!(
        cli(&local, &format!("mqtt bridge add loop {} --both #", local.port("mqtt"))).out.contains("this very broker")
    );
    add(&local, &other, "--out # --set remote_username=u --set remote_password=hunter2");
    ["x".repeat(2000), "small".to_owned()].iter().for_each(|payload| client(&local).publish("camera", payload));
    await_values(&other, "mqtt", "small");
    await_output(&local, "cluster status", "one to camera that is too large for the other broker");
    assert!(!format!("{:?}{}", records(&local, "__tidemark_mqtt_sessions"), local.printed()).contains("hunter2"));
}

#[test]
fn another_broker_of_a_cluster_continues_the_bridge() {
    let (mut cluster, other) = (three(), remote(""));
    let mut reader = client(&other).subscribed("#", 1);
    add(cluster.broker(1), &other, "--out a --qos 2");
    let send = |broker: &Broker, payload| {
        until("the message is stored", || {
            Connect::default()
                .try_to(broker.port("mqtt"))
                .is_ok_and(|mut own| own.try_publish(&Message::new(QOS2, "a", payload)) == Some(0))
        })
    };
    send(cluster.broker(1), "1");
    reader.gets("1");
    let runner = cli(cluster.broker(1), "mqtt bridge list --json").json()["broker"].as_u64().unwrap() as usize;
    cluster.kill(runner);
    send(cluster.broker(runner % 3 + 1), "2");
    reader.gets("2");
    assert!(!reader.has_input(Duration::from_millis(200)));
}

#[test]
fn only_one_broker_of_a_cluster_starts_a_new_bridge() {
    let (cluster, other) = (three(), remote(""));
    for name in 0..8 {
        cli(cluster.broker(1), &format!("mqtt bridge add b{name} {} --out a", other.port("mqtt"))).success();
    }
    let rows = records(cluster.broker(1), MQTT_SESSIONS.name);
    let claims = rows.iter().filter(|row| row["key"].as_str().unwrap().starts_with("o/Duty:"));
    assert_eq!(claims.count(), 8);
}

#[test]
fn other_filters_keep_the_backlog_and_replace_the_subscriptions() {
    let (local, other) = (options().start(), remote("--set tidemark.mqtt.packet.bytes.max=1000"));
    add(&local, &other, "--out t/# --in # --set bridge_protocol_version=mqttv311");
    let mut sensor = client(&local);
    sensor.publish("t/large", &"x".repeat(2000));
    ["1", "2"].iter().for_each(|payload| sensor.publish("t/ok", payload));
    await_output(&local, "cluster status", "while a message to t/large was in flight");
    add(&local, &other, "--out t/ok --in a/# --in a/+");
    retain(&mut sensor, "t/ok", "3");
    await_values(&other, "mqtt", "1 2 3");
    await_output(&other, "mqtt clients --json", r#""subscriptions":[{"filter":"a/#","qos":1}]"#);
    add(&local, &other, "--out t/ok --remote-prefix site/");
    client(&other).subscribed("site/t/ok", 1).gets("3");
}

#[test]
fn retained_messages_wait_even_at_qos_0() {
    let (local, mut other) = (options().start(), remote(""));
    add(&local, &other, "--both # --qos 0");
    retain(&mut client(&other), "state", "old");
    await_values(&local, "mqtt", "old");
    other.terminate();
    await_output(&local, "mqtt bridge list", "disconnected");
    client(&local).publish("reading", "skipped");
    retain(&mut client(&local), "state", "new");
    await_values(&other.restart(), "mqtt", "old new");
    client(&local).subscribed("state", 1).gets("new");
}

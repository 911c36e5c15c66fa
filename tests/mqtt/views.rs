//! The order of one publisher's messages, `$SYS`, and `tidemark mqtt`.

use harness::mqtt::*;
use serde_json::json;

use super::setup::{assert_has, client, options, resume, retain};
use crate::program::cli;

#[test]
fn one_publisher_keeps_its_order_whoever_creates_the_topic() {
    for line in ["topic list", "topic create mqtt", "produce mqtt x"] {
        let broker = options().set("num.partitions", "3").start();
        cli(&broker, line).success();
        resume(&broker, "host").subscribed("spBv1.0/#", 1).disconnect();
        let (mut node, numbers) = (client(&broker), Vec::from_iter((0..50).map(|number| number.to_string())));
        numbers.iter().for_each(|number| node.publish(&format!("spBv1.0/g/DDATA/n/{number}"), number));
        resume(&broker, "host").gets(&numbers.join(" "));
    }
}

#[test]
fn the_figures_of_sys_come_at_once_and_then_with_each_change() {
    let broker = options().set("tidemark.mqtt.sys.interval.seconds", "1").start();
    let mut all = client(&broker).subscribed("#", 0);
    let mut dashboard = client(&broker).subscribed("$SYS/+/clients/connected", 1);
    assert_eq!(dashboard.receive(), Message { id: 0, ..Message::new(RETAIN, "$SYS/broker/clients/connected", "2") });
    let mut sensor = client(&broker);
    retain(&mut sensor, "a", "21.5");
    dashboard.gets("3");
    all.gets("21.5");
    for (name, value) in [("retained messages/count", "1"), ("publish/bytes/received", "4")] {
        let mut reader = client(&broker).subscribed(&format!("$SYS/broker/{name}"), 0);
        while reader.receive().payload != value {}
    }
    assert_eq!(cli(&broker, "consume mqtt").success(), "21.5\n");
}

#[test]
fn the_lists_show_backlogs_and_last_values() {
    let broker = options().start();
    resume(&broker, "away").subscribed("plant/#", 1).subscribed("+/temp", 1).disconnect();
    let (mut slow, mut sensor) = (resume(&broker, "slow").subscribed("other", 1), client(&broker));
    retain(&mut sensor, "plant/temp", "20");
    (0..100).for_each(|_| sensor.publish("other", "\0"));
    sensor.send(&Message::new(0, "plant/temp", "skipped").encode(false));
    sensor.publish("plant/temp", "21");
    (0..100).for_each(|_| drop(slow.peek()));
    assert_has(
        &cli(&broker, "mqtt clients away --json").json(),
        &json!({"connected": false, "backlog": 2, "backlog_is_exact": true}),
    );
    assert_has(
        &cli(&broker, "mqtt clients slow --json").json(),
        &json!({"backlog": 100, "subscriptions": [{"filter": "other", "qos": 1}]}),
    );
    assert_has(&cli(&broker, "mqtt topics +/temp --json").json(), &json!({"value": "21", "retained": false}));
    assert_has(
        &cli(&broker, "mqtt topics other --json").json(),
        &json!({"value": null, "bytes": 1, "retained": false}),
    );
    assert!(cli(&broker, "mqtt delete slow").error().contains("offline"));
    cli(&broker, "mqtt delete away").success();
    assert!(!resume(&broker, "away").has_session);
}

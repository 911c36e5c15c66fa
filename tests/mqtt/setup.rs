//! Brokers with MQTT, for which `kill -9` is a power cut.

use harness::{
    Broker, BrokerOptions,
    mqtt::{Connect, Message, Mqtt, QOS1, RETAIN},
};
use serde_json::Value;

use crate::{
    brokers::ThreeBrokers,
    edge::sites::with,
    program::{broker, cli, parsed},
};

pub fn with_ports(options: BrokerOptions) -> BrokerOptions {
    with(options, "--mqtt 127.0.0.1:0 --device-mqtt 127.0.0.1:0").http().environment("TIDEMARK_TEST_DISK", "cut")
}

pub fn options() -> BrokerOptions {
    with_ports(broker())
}

pub fn three() -> ThreeBrokers {
    let cluster = ThreeBrokers::start_with(|_, options| with_ports(options).set("num.partitions", "3"));
    cli(cluster.broker(1), "topic create mqtt --partitions 3 --replication-factor 3").success();
    cluster
}

pub fn power_cut(mut broker: Broker) -> Broker {
    broker.kill();
    broker.restart()
}

pub fn client(broker: &Broker) -> Mqtt {
    Connect::default().to(broker.port("mqtt"))
}

pub fn resume(broker: &Broker, id: &str) -> Mqtt {
    Connect::persistent(id).to(broker.port("mqtt"))
}

pub fn retain(client: &mut Mqtt, topic: &str, payload: &str) {
    assert_eq!(client.try_publish(&Message::new(QOS1 | RETAIN, topic, payload)), Some(0));
}

/// Returns the records of a topic, with their headers as members.
pub fn records(broker: &Broker, topic: &str) -> Vec<Value> {
    let flat = |mut record: Value| {
        for header in record["headers"].take().as_array().unwrap() {
            record[header["name"].as_str().unwrap()] = header["value"].clone();
        }
        record
    };
    cli(broker, &format!("consume {topic} --json")).out.lines().map(parsed).map(flat).collect()
}

/// Asserts the members that `expected` has.
#[track_caller]
pub fn assert_has(actual: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&actual[name], value, "{name} of {actual}");
    }
}

pub fn metric(broker: &Broker, name: &str) -> u64 {
    broker
        .metrics()
        .lines()
        .find_map(|line| line.strip_prefix("tidemark_")?.strip_prefix(name)?.trim().parse().ok())
        .expect(name)
}

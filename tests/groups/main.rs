//! Tests consumer groups on the real binary with librdkafka, Tidemark's client, raw requests and the command line.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests use the real clock, disk and network"
)]

mod cli;
mod consumer;
mod copier;
mod copying;
mod failover;
mod members;
mod offsets;
mod own;
mod protocols;
mod raw;
mod reading;
mod refusals;
mod sessions;
mod transactions;

use harness::{Broker, BrokerOptions};
use kafka_protocol::{
    messages::{CreateTopicsRequest, TopicName, create_topics_request::CreatableTopic},
    protocol::StrBytes,
};

/// Options for a broker without an initial rebalance delay, and with short sessions and frequent heartbeats.
fn options() -> BrokerOptions {
    BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark"))
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.min.session.timeout.ms", "100")
        .set("group.consumer.min.heartbeat.interval.ms", "100")
        .set("group.consumer.heartbeat.interval.ms", "200")
        .set("group.consumer.assignment.interval.ms", "100")
}

/// A running broker with a topic.
fn broker_with(topic: &str, partitions: i32) -> Broker {
    let broker = options().start();
    create(&broker, topic, partitions);
    broker
}

fn create(broker: &Broker, topic: &str, partitions: i32) {
    let name = TopicName(StrBytes::from_string(topic.to_owned()));
    let topic = CreatableTopic::default().with_name(name).with_num_partitions(partitions).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let created = broker.connect().ask(&request, 7);
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
}

//! How the tests of this suite start their brokers and use them.

use harness::{Broker, BrokerOptions};
use kafka_protocol::{
    messages::{CreateTopicsRequest, TopicName, create_topics_request::CreatableTopic},
    protocol::StrBytes,
};

pub(super) fn options() -> BrokerOptions {
    for_groups(BrokerOptions::new(env!("CARGO_BIN_EXE_tidemark")))
}

/// Options for a broker without an initial rebalance delay, and with short sessions and frequent heartbeats.
pub(super) fn for_groups(options: BrokerOptions) -> BrokerOptions {
    options
        .set("group.initial.rebalance.delay.ms", "0")
        .set("group.min.session.timeout.ms", "100")
        .set("group.consumer.min.heartbeat.interval.ms", "100")
        .set("group.consumer.heartbeat.interval.ms", "200")
        .set("group.consumer.assignment.interval.ms", "100")
}

/// A running broker with a topic.
pub(super) fn broker_with(topic: &str, partitions: i32) -> Broker {
    let broker = options().start();
    create(&broker, topic, partitions);
    broker
}

pub(super) fn create(broker: &Broker, topic: &str, partitions: i32) {
    let name = TopicName(StrBytes::from_string(topic.to_owned()));
    let topic = CreatableTopic::default().with_name(name).with_num_partitions(partitions).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let created = broker.connect().ask(&request, 7);
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
}

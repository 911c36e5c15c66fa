//! How the tests of this suite start their brokers and use them.

use harness::{Broker, BrokerOptions};

use crate::program;

pub(super) fn options() -> BrokerOptions {
    for_groups(program::broker())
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
    harness::requests::create(&mut broker.connect(), topic, partitions, &[]);
}

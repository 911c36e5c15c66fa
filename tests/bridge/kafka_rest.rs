//! The Kafka REST API on one broker. `replication/rest_consumers.rs` tests it in a cluster.

mod confluent;
mod consumers;
mod strimzi;
mod topics;
mod v3;

use harness::{Broker, rest::Rest};

/// Starts a broker that has the topic `t` with two partitions.
fn start(settings: &[(&str, &str)]) -> (Broker, Rest) {
    let options = super::broker()
        .set("group.initial.rebalance.delay.ms", "0")
        .set("offsets.topic.num.partitions", "1")
        .set("auto.create.topics.enable", "false");
    let broker = settings.iter().fold(options, |options, (key, value)| options.set(key, value)).start();
    let rest = Rest::of(&broker);
    rest.expect(201, "POST /admin/topics", r#"{"topic_name":"t","partitions_count":2}"#);
    (broker, rest)
}

/// Returns the offset that the group `g` has committed for partition 0, as a Kafka client sees it.
async fn committed(broker: &Broker) -> Option<i64> {
    let offsets = broker.client().await.admin().group_offsets("g").await.unwrap();
    offsets.iter().find(|offset| offset.partition == 0).map(|offset| offset.offset)
}

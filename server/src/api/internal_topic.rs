//! Kafka's own topics, which clients see and must not write: which they are, and how they are made when first needed. Not
//! here: what is written there.

use super::context::BrokerServices;
use crate::{
    controller::NewTopic, coordinator::partition_for, group::OFFSETS_TOPIC, metadata::Image, txn::TRANSACTIONS_TOPIC,
};

/// Replicas that have to have a transaction's record, where nobody has said how many.
const INSYNC_MIN: i32 = 2;
/// Replicas of a topic that nobody has said a factor for, where there are as many brokers.
const REPLICAS_MAX: usize = 3;

/// How one of them is made. The keys are `offsets.topic.…` and `transaction.state.log.…`.
#[derive(Debug, Clone)]
pub struct InternalTopic {
    /// `….num.partitions`.
    pub partitions: i32,
    /// `….replication.factor`; none: three, or one for each broker of a smaller cluster. Kafka would take three and make no
    /// topic before there are three brokers.
    pub replication_factor: Option<i16>,
    /// `….segment.bytes`.
    pub segment_bytes: i32,
    /// `….min.isr`, of transactions only; none: two, where there are as many replicas.
    pub insync_min: Option<i32>,
}

impl Default for InternalTopic {
    fn default() -> Self {
        Self { partitions: 8, replication_factor: None, segment_bytes: 100 << 20, insync_min: None }
    }
}

/// Whether it is one of them.
pub(super) fn is_internal(name: &str) -> bool {
    matches!(name, OFFSETS_TOPIC | TRANSACTIONS_TOPIC)
}

/// The partition of one of them whose leader coordinates a group or a transactional id. Coordinators know it: one that runs keeps to the
/// count of partitions that it began with, however the topic grows. As in Kafka, a topic that is still to be made will have as many as
/// it is to have.
pub(super) fn coordinated_by(broker: &BrokerServices, topic: &str, key: &str) -> i32 {
    let (known, planned) = match topic {
        OFFSETS_TOPIC => (broker.groups.partition_for(key), &broker.config.offsets_topic),
        _ => (broker.transactions.partition_for(key), &broker.config.transactions_topic),
    };
    known.unwrap_or_else(|| {
        let image = broker.controller.image();
        let count = image.topic(topic).and_then(|topic| i32::try_from(topic.partitions.len()).ok());
        partition_for(key, count.unwrap_or(planned.partitions))
    })
}

/// A topic that a client needs and nobody has described: with the broker's defaults, or as Kafka makes its own.
pub(super) fn automatic(broker: &BrokerServices, name: &str) -> NewTopic {
    let topic = match name {
        OFFSETS_TOPIC => &broker.config.offsets_topic,
        TRANSACTIONS_TOPIC => &broker.config.transactions_topic,
        _ => return NewTopic { name: name.to_owned(), partitions: -1, replication_factor: -1, ..NewTopic::default() },
    };
    let replication_factor = topic.replication_factor.unwrap_or_else(|| replicas(broker, &broker.controller.image()));
    let mut configs =
        vec![("cleanup.policy", "compact".to_owned()), ("segment.bytes", topic.segment_bytes.to_string())];
    if name == OFFSETS_TOPIC {
        configs.push(("compression.type", "producer".to_owned()));
    } else {
        let insync_min = topic.insync_min.unwrap_or_else(|| INSYNC_MIN.min(replication_factor.into()));
        configs.push(("compression.type", "uncompressed".to_owned()));
        configs.push(("min.insync.replicas", insync_min.to_string()));
        configs.push(("unclean.leader.election.enable", "false".to_owned()));
    }
    NewTopic {
        name: name.to_owned(),
        partitions: topic.partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.into_iter().map(|(key, value)| (key.to_owned(), Some(value))).collect(),
    }
}

/// Brokers that are down count, and so do voters that were never up: a factor is for life.
fn replicas(broker: &BrokerServices, image: &Image) -> i16 {
    let brokers = image.brokers().len().max(broker.controller.quorum().voters.len());
    brokers.clamp(1, REPLICAS_MAX) as i16
}

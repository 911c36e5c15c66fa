//! The internal topics `__consumer_offsets` and `__transaction_state`, and the settings with which they are created.
//! Clients can see them but not write to them.

use tidemark_wire::own_topics::{OFFSETS, REPLICAS, TRANSACTIONS};

use super::context::BrokerServices;
use crate::{
    controller::NewTopic, coordinator::partition_for, group::OFFSETS_TOPIC, metadata::Image, txn::TRANSACTIONS_TOPIC,
};

/// The default `min.insync.replicas` of the transaction topic.
const INSYNC_MIN: i32 = 2;

/// The settings of an internal topic, from `offsets.topic.…` or `transaction.state.log.…`.
#[derive(Debug, Clone)]
pub struct InternalTopic {
    /// `….num.partitions`.
    pub partitions: i32,
    /// `….replication.factor`. The default is three, or the number of brokers if that is lower. Kafka would wait for
    /// three brokers.
    pub replication_factor: Option<i16>,
    /// `….segment.bytes`.
    pub segment_bytes: i32,
    /// `….min.isr`, only for transactions. The default is two, or the replication factor if that is lower.
    pub insync_min: Option<i32>,
}

impl Default for InternalTopic {
    fn default() -> Self {
        Self { partitions: OFFSETS.partitions, replication_factor: None, segment_bytes: 100 << 20, insync_min: None }
    }
}

/// The partition whose leader coordinates a consumer group or transactional id. A running coordinator keeps its initial
/// partition count even if the topic grows. As in Kafka, the configured count applies before the topic exists.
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

/// The definition of an automatically created topic. An ordinary topic gets the broker's defaults.
pub(super) fn automatic(broker: &BrokerServices, name: &str) -> NewTopic {
    let (own, topic) = match name {
        OFFSETS_TOPIC => (OFFSETS, &broker.config.offsets_topic),
        TRANSACTIONS_TOPIC => (TRANSACTIONS, &broker.config.transactions_topic),
        _ => {
            // As in Kafka, what is set on this broker counts. -1 leaves the choice to the controller.
            let (partitions, factor) =
                (broker.controller.default_partitions(name), broker.controller.topic_defaults().1);
            let (partitions, replication_factor) =
                (if partitions > 1 { partitions } else { -1 }, if factor > 1 { factor } else { -1 });
            return NewTopic { name: name.to_owned(), partitions, replication_factor, ..NewTopic::default() };
        }
    };
    let replication_factor = topic.replication_factor.unwrap_or_else(|| replicas(broker, &broker.controller.image()));
    let mut configs: Vec<_> = own.settings().map(|(key, value)| (key, value.to_owned())).collect();
    configs.push(("segment.bytes", topic.segment_bytes.to_string()));
    if own == TRANSACTIONS {
        let insync_min = topic.insync_min.unwrap_or_else(|| INSYNC_MIN.min(replication_factor.into()));
        configs.push(("min.insync.replicas", insync_min.to_string()));
    }
    NewTopic {
        name: name.to_owned(),
        partitions: topic.partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.into_iter().map(|(key, value)| (key.to_owned(), Some(value))).collect(),
    }
}

/// Counts stopped brokers and voters that have never started too, so that the first records are replicated.
fn replicas(broker: &BrokerServices, image: &Image) -> i16 {
    let brokers = image.replicas_max(broker.controller.quorum().voters.len());
    brokers.clamp(1, REPLICAS) as i16
}

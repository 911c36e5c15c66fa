//! Connects the transaction coordinator to the cluster. It gets producer ids from the controller, and sends
//! WriteTxnMarkers requests to partition leaders, where `write_txn_markers` handles them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use kafka_protocol::{
    error::ResponseError,
    messages::{
        ProducerId, TopicName, WriteTxnMarkersRequest,
        write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
    },
};

use super::{
    between_brokers::ask, context::BrokerServices, error_code::NONE, handlers::write_txn_markers,
    partition_lookup::leader_of, topic::text,
};
use crate::{
    controller::{ControllerError, ProposeError},
    txn::{
        CoordinatorFenced, Marker, PendingMarkers, ProducerIdentity, TopicPartitions, TxnError, TxnServices, add_all,
    },
};

const VERSION: i16 = 1;

/// The coordinator's access to the broker's services. Its calls fail once they have been dropped.
#[derive(Debug)]
pub struct BrokerTxnServices(Weak<BrokerServices>);

impl BrokerTxnServices {
    /// Keeps a weak reference to the services.
    pub fn new(broker: &Arc<BrokerServices>) -> Arc<Self> {
        Arc::new(Self(Arc::downgrade(broker)))
    }
}

#[deny(clippy::missing_trait_methods)]
impl TxnServices for BrokerTxnServices {
    fn new_producer_id(&self) -> BoxFuture<'_, Result<i64, TxnError>> {
        async move {
            let broker = self.0.upgrade().ok_or(TxnError::CoordinatorNotAvailable)?;
            broker.controller.allocate_producer_id().await.map_err(|error| match error {
                // Kafka returns this retriable error when no controller can allocate a block of ids.
                ControllerError::Propose(ProposeError::NotController { .. }) => TxnError::CoordinatorLoadInProgress,
                _ => TxnError::Unknown,
            })
        }
        .boxed()
    }

    fn await_current_metadata(&self) -> BoxFuture<'_, bool> {
        let controller = self.0.upgrade().map(|broker| broker.controller.clone());
        async move {
            let Some(controller) = controller else { return false };
            controller.await_current_image().await.is_ok()
        }
        .boxed()
    }

    fn write_marker(
        &self,
        marker: Marker,
        partitions: TopicPartitions,
    ) -> BoxFuture<'_, Result<PendingMarkers, CoordinatorFenced>> {
        async move {
            let mut left = PendingMarkers::default();
            let Some(broker) = self.0.upgrade() else {
                left.unwritten = partitions;
                return Ok(left);
            };
            let by_leader = sort(&broker, partitions, &mut left);
            let written = by_leader.into_iter().map(|(leader, partitions)| write(&broker, leader, &marker, partitions));
            for unwritten in join_all(written).await {
                add_all(&mut left.unwritten, unwritten?);
            }
            Ok(left)
        }
        .boxed()
    }
}

/// Groups partitions by leader. Partitions without a leader are left for a retry.
fn sort(
    broker: &BrokerServices,
    partitions: TopicPartitions,
    left: &mut PendingMarkers,
) -> BTreeMap<i32, TopicPartitions> {
    let image = broker.controller.image();
    let mut by_leader: BTreeMap<i32, TopicPartitions> = BTreeMap::new();
    for (name, of_topic) in partitions {
        let topic = image.topic(&name);
        for index in of_topic {
            let place = match topic.and_then(|topic| topic.partition(index)) {
                None => &mut left.unknown,
                // A failback made the topic a copy during the transaction. Its new source has the abort marker.
                Some(_) if topic.is_some_and(|topic| topic.is_read_only()) => &mut left.unknown,
                Some(_) => match leader_of(broker, topic, index).id.0 {
                    ..0 => &mut left.unwritten,
                    leader => by_leader.entry(leader).or_default(),
                },
            };
            place.entry(name.clone()).or_default().insert(index);
        }
    }
    by_leader
}

/// Sends a marker to one broker, and returns the partitions that still lack it.
async fn write(
    broker: &Arc<BrokerServices>,
    leader: i32,
    marker: &Marker,
    mut partitions: TopicPartitions,
) -> Result<TopicPartitions, CoordinatorFenced> {
    let ProducerIdentity { id, epoch } = marker.producer;
    let topics = partitions.iter().map(|(topic, partitions)| {
        WritableTxnMarkerTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partition_indexes(partitions.iter().copied().collect())
    });
    let requested = WritableTxnMarker::default()
        .with_producer_id(ProducerId(id))
        .with_producer_epoch(epoch)
        .with_transaction_result(marker.commit)
        .with_coordinator_epoch(marker.coordinator_epoch)
        .with_topics(topics.collect());
    let requested = write_txn_markers::with_version(requested, marker.version);
    let response = ask(broker, leader, &WriteTxnMarkersRequest::default().with_markers(vec![requested]), VERSION).await;
    let response = match response {
        Ok(response) => response,
        Err(error) => {
            tracing::debug!(producer_id = id, leader, %error, "could not write markers; retrying");
            return Ok(partitions);
        }
    };
    for topic in response.markers.into_iter().flat_map(|marker| marker.topics) {
        for partition in topic.partitions {
            let index = partition.partition_index;
            let is_written = match ResponseError::try_from_code(partition.error_code) {
                None => partition.error_code == NONE,
                Some(ResponseError::TransactionCoordinatorFenced) => return Err(CoordinatorFenced),
                // A later epoch has already ended the transaction in this partition, or has begun another one.
                Some(ResponseError::InvalidProducerEpoch) => {
                    tracing::warn!(
                        producer_id = id,
                        epoch,
                        topic = topic.name.as_str(),
                        index,
                        "skipped a marker because the partition has a later producer epoch"
                    );
                    true
                }
                Some(error) => {
                    tracing::debug!(producer_id = id, topic = topic.name.as_str(), index, %error, "could not write a marker; retrying");
                    false
                }
            };
            if is_written && let Some(of_topic) = partitions.get_mut(topic.name.as_str()) {
                of_topic.remove(&index);
            }
        }
    }
    partitions.retain(|_, of_topic| !of_topic.is_empty());
    Ok(partitions)
}

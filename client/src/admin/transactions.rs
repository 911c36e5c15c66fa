//! Lists and describes transactions and producers, and aborts hanging transactions. `producer` writes transactions.

use std::time::Duration;

use kafka_protocol::messages::{
    DescribeProducersRequest, DescribeProducersResponse, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest, ProducerId, TransactionalId, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
    describe_producers_request::TopicRequest,
    describe_producers_response::ProducerState as DescribedProducer,
    describe_transactions_response::TransactionState,
    write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic},
};

use super::{
    Admin, Outcomes, PartitionOutcomes,
    admin::{left_out, outcome, text, topic_name},
    offsets::{PartitionQueries, from_leaders},
};
use crate::{
    ClientError, KafkaError,
    coordinator::{Coordinator, CoordinatorType, RetryPolicy},
    error::Subject,
};

/// The state of a transaction that its producer has not ended.
const ONGOING: &str = "Ongoing";

/// A filter for listing transactions. All conditions must hold, and an empty one matches everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// The states, such as `Ongoing`, `PrepareAbort` or `CompleteCommit`.
    pub states: Vec<String>,
    /// The producer ids.
    pub producer_ids: Vec<i64>,
    /// The minimum duration. It needs Kafka 3.8 or later.
    pub longer_than: Option<Duration>,
}

/// A transactional id in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: String,
    /// The current producer id.
    pub producer_id: i64,
    /// The state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    /// The node id of the transaction coordinator.
    pub coordinator: i32,
}

/// The newest transaction of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The transactional id.
    pub transactional_id: String,
    /// The state, such as `Ongoing` or `CompleteCommit`.
    pub state: String,
    /// The node id of the transaction coordinator.
    pub coordinator: i32,
    /// The current producer id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The time after which the coordinator aborts an open transaction.
    pub timeout_ms: i32,
    /// The start of the open transaction in milliseconds since 1970, or `None` if none is open.
    pub start_time_ms: Option<i64>,
    /// The sorted partitions of the transaction that have no marker yet.
    pub partitions: Vec<(String, i32)>,
}

impl TransactionDescription {
    /// Whether the transaction is still open and can be aborted. This is false once its result is decided, even while
    /// consumers wait for its markers. A finished transaction may still have a start time.
    pub fn is_ongoing(&self) -> bool {
        self.state == ONGOING
    }

    /// Whether its end is decided, and its coordinator has yet to write the markers.
    pub fn is_ending(&self) -> bool {
        self.state.starts_with("Prepare")
    }
}

/// The state of a producer in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerState {
    /// The id.
    pub producer_id: i64,
    /// The epoch.
    pub producer_epoch: i32,
    /// The sequence of its last record.
    pub last_sequence: i32,
    /// The timestamp of its last record, in milliseconds since 1970.
    pub last_timestamp_ms: i64,
    /// The epoch of the coordinator that wrote its last marker, if there is one.
    pub coordinator_epoch: Option<i32>,
    /// The first offset of its open transaction, if there is one.
    pub transaction_start: Option<i64>,
}

impl Admin {
    /// Lists the transactional ids that match the filter, sorted.
    ///
    /// # Errors
    /// The request to any of the brokers failed.
    pub async fn list_transactions(&self, filter: &TransactionFilter) -> Result<Vec<TransactionListing>, ClientError> {
        let mut transactions = self.list_of_all_brokers(|broker| self.transactions_of(broker, filter)).await?;
        transactions.sort_by(|one: &TransactionListing, other| one.transactional_id.cmp(&other.transactional_id));
        Ok(transactions)
    }

    async fn transactions_of(
        &self,
        broker: i32,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>, ClientError> {
        let build = |_| {
            let request = ListTransactionsRequest::default()
                .with_state_filters(filter.states.iter().map(|state| text(state)).collect())
                .with_producer_id_filters(filter.producer_ids.iter().map(|id| ProducerId(*id)).collect());
            match filter.longer_than {
                Some(span) => request.with_duration_filter(i64::try_from(span.as_millis()).unwrap_or(i64::MAX)),
                None => request,
            }
        };
        let response = self.cluster().broker(broker).await?.call(build).await?;
        if let Some(error) = KafkaError::from_code(response.error_code) {
            return Err(ClientError::kafka(Subject::Named(format!("broker {broker}")), error));
        }
        if let Some(state) = response.unknown_state_filters.first() {
            return Err(ClientError::Invalid(format!("broker {broker} does not know the transaction state `{state}`")));
        }
        let listing = response.transaction_states.into_iter().map(|listed| TransactionListing {
            transactional_id: listed.transactional_id.to_string(),
            producer_id: listed.producer_id.0,
            state: listed.transaction_state.to_string(),
            coordinator: broker,
        });
        Ok(listing.collect())
    }

    /// Describes the latest transaction of each id. An unknown id fails with TRANSACTIONAL_ID_NOT_FOUND (105).
    pub async fn describe_transactions(&self, ids: &[&str]) -> Outcomes<TransactionDescription> {
        let mut outcomes = Vec::with_capacity(ids.len());
        for id in ids {
            let build =
                |_| DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(text(id))]);
            let coordinator = self.transactions(id);
            let described = coordinator.ask(RetryPolicy::Always, build, |coordinator, response| {
                let described = response.transaction_states.into_iter().next().ok_or_else(left_out)?;
                outcome(described.error_code, None, describe(described, coordinator))
            });
            outcomes.push(((*id).to_owned(), described.await));
        }
        outcomes
    }

    /// Asks each partition's leader for its producer states.
    pub async fn describe_producers(&self, partitions: &[(&str, i32)]) -> PartitionOutcomes<Vec<ProducerState>> {
        let questions: Vec<_> = partitions.iter().map(|(topic, partition)| (*topic, *partition, ())).collect();
        let build = |requested: &PartitionQueries<'_, ()>| {
            let topics = requested.iter().map(|(name, requested)| {
                TopicRequest::default()
                    .with_name(topic_name(name))
                    .with_partition_indexes(requested.keys().copied().collect())
            });
            DescribeProducersRequest::default().with_topics(topics.collect())
        };
        let read = |response: DescribeProducersResponse| {
            let results = response.topics.into_iter().flat_map(|topic| {
                let name = topic.name.to_string();
                topic.partitions.into_iter().map(move |partition| {
                    let producers = partition.active_producers.iter().map(producer).collect();
                    let result = outcome(partition.error_code, partition.error_message, producers);
                    (name.clone(), (partition.partition_index, result))
                })
            });
            results.collect()
        };
        from_leaders(self.cluster(), &questions, build, read).await
    }

    /// Writes an abort marker for a producer's open transaction to one partition. Use it only for a transaction that
    /// its coordinator no longer knows, because it breaks the atomicity of a live one.
    ///
    /// # Errors
    /// The leader rejected the marker, with INVALID_PRODUCER_EPOCH (47) if the producer has a newer epoch.
    pub async fn abort_transaction(
        &self,
        topic: &str,
        partition: i32,
        producer: &ProducerState,
    ) -> Result<(), ClientError> {
        let build = |_: &PartitionQueries<'_, ()>| {
            let topic =
                WritableTxnMarkerTopic::default().with_name(topic_name(topic)).with_partition_indexes(vec![partition]);
            let marker = WritableTxnMarker::default()
                .with_producer_id(ProducerId(producer.producer_id))
                .with_producer_epoch(i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX))
                // The default is the lowest possible coordinator epoch.
                .with_coordinator_epoch(producer.coordinator_epoch.unwrap_or(0))
                .with_transaction_result(false)
                .with_topics(vec![topic]);
            WriteTxnMarkersRequest::default().with_markers(vec![marker])
        };
        let read = |response: WriteTxnMarkersResponse| {
            let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
            let results = topics.flat_map(|topic| {
                let name = topic.name.to_string();
                topic.partitions.into_iter().map(move |partition| {
                    (name.clone(), (partition.partition_index, outcome(partition.error_code, None, ())))
                })
            });
            results.collect()
        };
        let mut aborted = from_leaders(self.cluster(), &[(topic, partition, ())], build, read).await;
        aborted.pop().map_or(Ok(()), |(_, _, result)| result)
    }

    /// Fences the producer of a transactional id and aborts its open transaction, as a new producer with that id would.
    ///
    /// # Errors
    /// The request failed or the coordinator rejected it.
    pub async fn fence_producer(&self, transactional_id: &str) -> Result<(), ClientError> {
        let build = |_| {
            InitProducerIdRequest::default()
                .with_transactional_id(Some(TransactionalId(text(transactional_id))))
                .with_transaction_timeout_ms(self.timeout_ms())
                .with_producer_id(ProducerId(-1))
                .with_producer_epoch(-1)
        };
        let coordinator = self.transactions(transactional_id);
        coordinator.ask(RetryPolicy::Always, build, |_, response| outcome(response.error_code, None, ())).await
    }

    fn transactions(&self, id: &str) -> Coordinator {
        Coordinator::new(self.cluster(), CoordinatorType::Transactions, id)
    }
}

fn describe(described: TransactionState, coordinator: i32) -> TransactionDescription {
    let partitions = described.topics.into_iter().flat_map(|topic| {
        let name = topic.topic.to_string();
        topic.partitions.into_iter().map(move |partition| (name.clone(), partition))
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort_unstable();
    TransactionDescription {
        transactional_id: described.transactional_id.to_string(),
        state: described.transaction_state.to_string(),
        coordinator,
        producer_id: described.producer_id.0,
        producer_epoch: described.producer_epoch,
        timeout_ms: described.transaction_timeout_ms,
        start_time_ms: Some(described.transaction_start_time_ms).filter(|start| *start >= 0),
        partitions,
    }
}

fn producer(state: &DescribedProducer) -> ProducerState {
    ProducerState {
        producer_id: state.producer_id.0,
        producer_epoch: state.producer_epoch,
        last_sequence: state.last_sequence,
        last_timestamp_ms: state.last_timestamp,
        coordinator_epoch: Some(state.coordinator_epoch).filter(|epoch| *epoch >= 0),
        transaction_start: Some(state.current_txn_start_offset).filter(|start| *start >= 0),
    }
}

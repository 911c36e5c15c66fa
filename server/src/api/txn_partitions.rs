//! Calls the transaction coordinator on behalf of a producer (KIP-890). Under transaction version 2 the broker adds the
//! partitions to the transaction, and for older clients it verifies them.

use std::{sync::Arc, time::Duration};

use kafka_protocol::{
    error::ResponseError,
    messages::{
        AddPartitionsToTxnRequest, ProducerId, TopicName, TransactionalId,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
    },
};
use tokio::time::Instant;

use super::{
    between_brokers::ask, context::BrokerServices, internal_topic::coordinated_by, partition_lookup::leader_of,
    topic::text,
};
use crate::{
    group::OFFSETS_TOPIC,
    txn::{ProducerIdentity, TRANSACTIONS_TOPIC, TopicPartitions},
};

const VERSION: i16 = 5;
/// How long to wait for the previous transaction to end before the client must retry (Kafka's
/// `add.partitions.to.txn.retry.backoff.max.ms`).
const ENDS_WITHIN: Duration = Duration::from_millis(100);
/// The first and the longest pause between attempts.
const RETRY: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(20));

/// The transaction protocol that a request's version implies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnProtocol {
    /// Partitions are verified, and the client does not support TRANSACTION_ABORTABLE.
    Classic,
    /// Partitions are verified, and the client supports TRANSACTION_ABORTABLE.
    Abortable,
    /// The broker adds the partitions.
    Adding,
}

impl TxnProtocol {
    /// Selects the protocol from the versions in which the API introduced each one.
    pub fn of(version: i16, abortable_since: i16, adding_since: i16) -> Self {
        if version < abortable_since {
            Self::Classic
        } else if version < adding_since {
            Self::Abortable
        } else {
            Self::Adding
        }
    }
}

/// A transactional producer.
#[derive(Debug, Clone)]
pub(super) struct Writer {
    pub transactional_id: String,
    pub producer: ProducerIdentity,
    pub protocol: TxnProtocol,
}

/// The partitions that the producer may not write to, each with its error.
pub(super) type RejectionReason = Vec<(String, i32, ResponseError)>;

/// Verifies or adds the partitions at the transaction's coordinator, which may be another broker.
pub(super) async fn verify_or_add(
    broker: &Arc<BrokerServices>,
    writer: &Writer,
    partitions: &TopicPartitions,
) -> RejectionReason {
    let deadline = Instant::now() + ENDS_WITHIN;
    let mut pause = RETRY.0;
    loop {
        let refused = requested(broker, writer, partitions).await;
        let is_ending = refused.iter().any(|(_, _, error)| *error == ResponseError::ConcurrentTransactions);
        if !is_ending || writer.protocol != TxnProtocol::Adding || Instant::now() >= deadline {
            return refused;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY.1);
    }
}

async fn requested(broker: &Arc<BrokerServices>, writer: &Writer, partitions: &TopicPartitions) -> RejectionReason {
    let all = |error: ResponseError| -> RejectionReason {
        let of_topic = |(topic, of_topic): (&String, &std::collections::BTreeSet<i32>)| {
            of_topic.iter().map(|index| (topic.clone(), *index, error)).collect::<Vec<_>>()
        };
        partitions.iter().flat_map(of_topic).collect()
    };
    let Some(coordinator) = coordinator(broker, &writer.transactional_id) else {
        return all(ResponseError::CoordinatorNotAvailable);
    };
    let topics = partitions.iter().map(|(topic, partitions)| {
        AddPartitionsToTxnTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(partitions.iter().copied().collect())
    });
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(text(&writer.transactional_id)))
        .with_producer_id(ProducerId(writer.producer.id))
        .with_producer_epoch(writer.producer.epoch)
        .with_verify_only(writer.protocol != TxnProtocol::Adding)
        .with_topics(topics.collect());
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let response = match ask(broker, coordinator, &request, VERSION).await {
        Ok(response) => response,
        Err(error) => {
            tracing::debug!(transactional_id = writer.transactional_id, coordinator, %error, "the transaction coordinator did not respond");
            return all(ResponseError::NetworkException);
        }
    };
    let topics = response.results_by_transaction.into_iter().flat_map(|result| result.topic_results);
    let mut refused = RejectionReason::new();
    for topic in topics {
        for result in topic.results_by_partition {
            if let Some(error) = ResponseError::try_from_code(result.partition_error_code) {
                refused.push((topic.name.to_string(), result.partition_index, for_protocol(error, writer.protocol)));
            }
        }
    }
    refused
}

/// Maps an error to one that the client's version supports.
fn for_protocol(error: ResponseError, protocol: TxnProtocol) -> ResponseError {
    match error {
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        ResponseError::TransactionAbortable if protocol == TxnProtocol::Classic => ResponseError::InvalidTxnState,
        error => error,
    }
}

fn coordinator(broker: &BrokerServices, transactional_id: &str) -> Option<i32> {
    let image = broker.controller.image();
    let topic = image.topic(TRANSACTIONS_TOPIC)?;
    let partition = coordinated_by(broker, TRANSACTIONS_TOPIC, transactional_id);
    Some(leader_of(broker, Some(topic), partition).id.0).filter(|leader| image.is_available(*leader))
}

/// The partition of `__consumer_offsets` that holds a group's offsets.
pub(super) fn offsets_partition(broker: &BrokerServices, group_id: &str) -> TopicPartitions {
    TopicPartitions::from([(OFFSETS_TOPIC.to_owned(), [coordinated_by(broker, OFFSETS_TOPIC, group_id)].into())])
}

//! Partitions that a producer writes to in its transaction, and the coordinator's word about them (KIP-890): clients of version 2 have
//! them added by the broker that they write to, those before have them verified. Not here: the coordinator.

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
/// Kafka's `add.partitions.to.txn.retry.backoff.max.ms`: the transaction before may be ending for so long, until the client has to
/// come again.
const ENDS_WITHIN: Duration = Duration::from_millis(100);
/// Between two tries, at first and at most.
const RETRY: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(20));

/// What a client can be told, by the version of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Spoken {
    /// It knows no TRANSACTION_ABORTABLE. Its partitions are verified.
    Classic,
    /// It does. Its partitions are verified.
    Abortable,
    /// Its partitions are added.
    Adding,
}

impl Spoken {
    /// By the first version of a request that knows TRANSACTION_ABORTABLE, and the first whose partitions are added.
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

/// Who writes in a transaction.
#[derive(Debug, Clone)]
pub(super) struct Writer {
    pub transactional_id: String,
    pub producer: ProducerIdentity,
    pub spoken: Spoken,
}

/// Partitions that may not be written to, and why.
pub(super) type Refused = Vec<(String, i32, ResponseError)>;

/// Asks the transaction's coordinator, wherever it is, whether the partitions belong to the transaction; those of clients that leave
/// it to brokers are added.
pub(super) async fn verify_or_add(
    broker: &Arc<BrokerServices>,
    writer: &Writer,
    partitions: &TopicPartitions,
) -> Refused {
    let deadline = Instant::now() + ENDS_WITHIN;
    let mut pause = RETRY.0;
    loop {
        let refused = asked(broker, writer, partitions).await;
        let is_ending = refused.iter().any(|(_, _, error)| *error == ResponseError::ConcurrentTransactions);
        if !is_ending || writer.spoken != Spoken::Adding || Instant::now() >= deadline {
            return refused;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY.1);
    }
}

async fn asked(broker: &Arc<BrokerServices>, writer: &Writer, partitions: &TopicPartitions) -> Refused {
    let all = |error: ResponseError| -> Refused {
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
        .with_verify_only(writer.spoken != Spoken::Adding)
        .with_topics(topics.collect());
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    let answer = match ask(broker, coordinator, &request, VERSION).await {
        Ok(answer) => answer,
        Err(error) => {
            tracing::debug!(transactional_id = writer.transactional_id, coordinator, %error, "coordinator does not answer");
            return all(ResponseError::NetworkException);
        }
    };
    let topics = answer.results_by_transaction.into_iter().flat_map(|result| result.topic_results);
    let mut refused = Refused::new();
    for topic in topics {
        for result in topic.results_by_partition {
            if let Some(error) = ResponseError::try_from_code(result.partition_error_code) {
                refused.push((topic.name.to_string(), result.partition_index, told(error, writer.spoken)));
            }
        }
    }
    refused
}

/// In words that the client's version knows.
fn told(error: ResponseError, spoken: Spoken) -> ResponseError {
    match error {
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        ResponseError::TransactionAbortable if spoken == Spoken::Classic => ResponseError::InvalidTxnState,
        error => error,
    }
}

fn coordinator(broker: &BrokerServices, transactional_id: &str) -> Option<i32> {
    let image = broker.controller.image();
    let topic = image.topic(TRANSACTIONS_TOPIC)?;
    let partition = coordinated_by(broker, TRANSACTIONS_TOPIC, transactional_id);
    Some(leader_of(broker, Some(topic), partition).id.0).filter(|leader| image.is_available(*leader))
}

/// Where a group's offsets are, as a partition of a transaction.
pub(super) fn offsets_partition(broker: &BrokerServices, group_id: &str) -> TopicPartitions {
    TopicPartitions::from([(OFFSETS_TOPIC.to_owned(), [coordinated_by(broker, OFFSETS_TOPIC, group_id)].into())])
}

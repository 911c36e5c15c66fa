//! AddPartitionsToTxn (KIP-98, KIP-890): adds partitions to a transaction, or verifies that they are part of it.
//! Producers send it, and `txn_partitions` sends it on their behalf.

use futures_util::future::join_all;
use kafka_protocol::{
    error::ResponseError,
    messages::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
        add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction},
        add_partitions_to_txn_response::{
            AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
        },
    },
};
use tidemark_wire::{
    own_topics::is_coordinated,
    shape::{Kind, Shape, field},
};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, fenced_since},
        reply::{HandlerAction, Reply},
    },
    metadata::Operation,
    txn::{AddPartitions, ProducerIdentity, TopicPartitions, TransactionVersion, TxnError},
};

const TOPICS: Kind = Kind::Array(&[field("name", Kind::String), field("partitions", Kind::List(&Kind::Int32))]);

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field(
            "transactions",
            Kind::Array(&[
                field("transactional_id", Kind::String),
                field("producer_id", Kind::Int64),
                field("producer_epoch", Kind::Int16),
                field("verify_only", Kind::Bool),
                field("topics", TOPICS),
            ]),
        )
        .since(4),
        field("v3_and_below_transactional_id", Kind::String).until(3),
        field("v3_and_below_producer_id", Kind::Int64).until(3),
        field("v3_and_below_producer_epoch", Kind::Int16).until(3),
        field("v3_and_below_topics", TOPICS).until(3),
    ],
};

/// The first version for brokers, which allows several transactions and internal topics.
const BROKERS_SINCE: i16 = 4;
/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;

pub(in crate::api) fn handle(context: &RequestContext, request: AddPartitionsToTxnRequest) -> HandlerAction {
    let version = context.version;
    if version >= BROKERS_SINCE
        && let Err(denial) = context.authorize_cluster(Operation::ClusterAction)
    {
        let response = AddPartitionsToTxnResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let transactions = if version < BROKERS_SINCE {
        vec![
            AddPartitionsToTxnTransaction::default()
                .with_transactional_id(request.v3_and_below_transactional_id)
                .with_producer_id(request.v3_and_below_producer_id)
                .with_producer_epoch(request.v3_and_below_producer_epoch)
                .with_topics(request.v3_and_below_topics),
        ]
    } else {
        request.transactions
    };
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let results = join_all(transactions.into_iter().map(|transaction| added(&context, transaction))).await;
        let response = AddPartitionsToTxnResponse::default();
        let response = if version < BROKERS_SINCE {
            let topics = results.into_iter().flat_map(|result| result.topic_results).collect();
            response.with_results_by_topic_v3_and_below(topics)
        } else {
            response.with_results_by_transaction(results)
        };
        Reply::encode(&response, version)
    }))
}

/// Adds or verifies the partitions of one transaction.
async fn added(context: &RequestContext, transaction: AddPartitionsToTxnTransaction) -> AddPartitionsToTxnResult {
    let AddPartitionsToTxnTransaction { transactional_id, verify_only, topics, .. } = transaction;
    if context.version < BROKERS_SINCE
        && let Err(denial) = context.authorize_transaction(Operation::Write, &transactional_id)
    {
        return AddPartitionsToTxnResult::default().with_topic_results(results(topics, |_, _| denial.code()));
    }
    let unknown = |topic: &str, partition| unknown(context, topic, partition);
    let any_unknown =
        topics.iter().any(|topic| topic.partitions.iter().any(|index| unknown(&topic.name, *index).is_some()));
    if any_unknown {
        let code = |topic: &str, index| {
            unknown(topic, index).map_or(ResponseError::OperationNotAttempted.code(), |error| error.code())
        };
        return AddPartitionsToTxnResult::default()
            .with_transactional_id(transactional_id)
            .with_topic_results(results(topics, code));
    }
    let client =
        if context.version < BROKERS_SINCE { TransactionVersion::CLASSIC } else { TransactionVersion::EPOCH_BUMP };
    let request = AddPartitions {
        transactional_id: transactional_id.to_string(),
        producer: ProducerIdentity { id: transaction.producer_id.0, epoch: transaction.producer_epoch },
        partitions: partitions(&topics),
        version: client,
    };
    let transactions = &context.broker.transactions;
    let refused = match verify_only {
        true => transactions.verify_partitions(&request),
        false => transactions.add_partitions(&request).await.map(|()| Vec::new()),
    };
    let code = |topic: &str, index| match &refused {
        Ok(missing) if missing.iter().any(|(name, partition)| name == topic && *partition == index) => {
            TxnError::TransactionAbortable.error_code()
        }
        Ok(_) => NONE,
        Err(error) => fenced_since(FENCED_SINCE, context.version, error.response_error()).code(),
    };
    AddPartitionsToTxnResult::default()
        .with_transactional_id(transactional_id)
        .with_topic_results(results(topics, code))
}

/// The reason why a partition cannot join a transaction, if any.
fn unknown(context: &RequestContext, topic: &str, partition: i32) -> Option<ResponseError> {
    if context.version < BROKERS_SINCE
        && (is_coordinated(topic) || context.authorize_topic(Operation::Write, topic).is_err())
    {
        return Some(ResponseError::TopicAuthorizationFailed);
    }
    let image = context.broker.controller.image();
    let Some(topic) = image.topic(topic).filter(|topic| topic.partition(partition).is_some()) else {
        return Some(ResponseError::UnknownTopicOrPartition);
    };
    // In a mirrored copy, the transaction's marker would occupy an offset that belongs to the source.
    topic.is_read_only().then_some(ResponseError::PolicyViolation)
}

fn partitions(topics: &[AddPartitionsToTxnTopic]) -> TopicPartitions {
    let mut partitions = TopicPartitions::new();
    for topic in topics {
        partitions.entry(topic.name.to_string()).or_default().extend(&topic.partitions);
    }
    partitions
}

fn results(
    topics: Vec<AddPartitionsToTxnTopic>,
    code: impl Fn(&str, i32) -> i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let of_topic = |AddPartitionsToTxnTopic { name, partitions, .. }: AddPartitionsToTxnTopic| {
        let results = partitions.into_iter().map(|index| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code(&name, index))
        });
        let results = results.collect();
        AddPartitionsToTxnTopicResult::default().with_name(name).with_results_by_partition(results)
    };
    topics.into_iter().map(of_topic).collect()
}

//! TxnOffsetCommit (KIP-98, KIP-447): stores offsets that take effect if the producer's transaction commits. `group`
//! validates the member.

use std::sync::Arc;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        txn_offset_commit_request::TxnOffsetCommitRequestPartition,
        txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};
use uuid::Uuid;

use crate::{
    api::{
        context::{BrokerServices, RequestContext},
        error_code::ErrorCode,
        group_topics::{GroupTopics, RequestedTopic, TopicResult},
        reply::{HandlerAction, Reply},
        txn_partitions::{TxnProtocol, Writer, offsets_partition, verify_or_add},
    },
    group::{CommitOffsets, GroupError, OffsetsTransaction, PartitionCommit, TopicCommit},
    metadata::Operation,
    partition::VerifiedAt,
    txn::ProducerIdentity,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field("transactional_id", Kind::String),
        field("group_id", Kind::String),
        field("producer_id", Kind::Int64),
        field("producer_epoch", Kind::Int16),
        field("generation_id", Kind::Int32).since(3),
        field("member_id", Kind::String).since(3),
        field("group_instance_id", Kind::String).since(3).nullable_since(3),
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String),
                field(
                    "partitions",
                    Kind::Array(&[
                        field("partition_index", Kind::Int32),
                        field("committed_offset", Kind::Int64),
                        field("committed_leader_epoch", Kind::Int32).since(2),
                        field("committed_metadata", Kind::String).nullable_since(0),
                    ]),
                ),
            ]),
        ),
    ],
};

/// The first version whose clients know that a coordinator may be loading (KAFKA-7296).
const LOADING_SINCE: i16 = 2;
/// The first version that supports TRANSACTION_ABORTABLE (KIP-890).
pub(super) const ABORTABLE_SINCE: i16 = 4;
/// The first version whose partition is added by the broker.
pub(super) const ADDING_SINCE: i16 = 5;

pub(in crate::api) fn handle(context: &RequestContext, request: TxnOffsetCommitRequest) -> HandlerAction {
    let authorized = context.authorize_transaction(Operation::Write, &request.transactional_id);
    let authorized = authorized.and_then(|()| context.authorize_group(Operation::Read, &request.group_id));
    let version = context.version;
    let requested = request.topics.into_iter().map(|topic| RequestedTopic {
        name: topic.name.to_string(),
        topic_id: Uuid::nil(),
        partitions: topic.partitions,
    });
    let index = |partition: &TxnOffsetCommitRequestPartition| partition.partition_index;
    let sorted = GroupTopics::sort(context, authorized, requested.collect(), index);
    let (topics, pending) = sorted.ask(index);
    if topics.is_empty() {
        return HandlerAction::ready(&response(pending.answered(Ok(Vec::new()))), version);
    }
    let producer = ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch };
    let protocol = TxnProtocol::of(version, ABORTABLE_SINCE, ADDING_SINCE);
    let writer = Writer { transactional_id: request.transactional_id.to_string(), producer, protocol };
    let mut commit = CommitOffsets {
        group_id: request.group_id.to_string(),
        generation_id: request.generation_id,
        supports_member_epochs: true,
        member_id: request.member_id.to_string(),
        group_instance_id: request.group_instance_id.map(|id| id.to_string()),
        retention_time_ms: None,
        topics: topics.into_iter().map(topic_commit).collect(),
        transaction: None,
    };
    let broker = context.broker.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let outcome = match verified(&broker, &writer, &commit.group_id, version).await {
            Ok(verified) => {
                let (producer_id, producer_epoch) = (producer.id, producer.epoch);
                commit.transaction = Some(OffsetsTransaction { producer_id, producer_epoch, verified });
                broker.groups.commit_offsets(commit).await.map_err(|error| code(error, version))
            }
            Err(code) => Err(code),
        };
        Reply::encode(&response(pending.answered(outcome)), version)
    }))
}

/// Verifies the group's offsets partition with the transaction coordinator, unless the transaction is already open
/// there.
pub(super) async fn verified(
    broker: &Arc<BrokerServices>,
    writer: &Writer,
    group: &str,
    version: i16,
) -> Result<Option<VerifiedAt>, i16> {
    if writer.protocol != TxnProtocol::Adding && !broker.verifies_transactions() {
        return Ok(None);
    }
    let ProducerIdentity { id, epoch } = writer.producer;
    let at = || broker.groups.verify_transaction(group, id, epoch).map_err(|error| code(error, version));
    let mut before = at()?;
    while before.is_some() {
        let refused = verify_or_add(broker, writer, &offsets_partition(broker, group)).await;
        if let Some((_, _, error)) = refused.first() {
            return Err(client_error(*error).code());
        }
        // A marker can arrive during the call. The result may then be about the ended transaction, so the call is
        // repeated.
        let now = at()?;
        if now == before {
            return Ok(before);
        }
        before = now;
    }
    Ok(Some(VerifiedAt::WHILE_OPEN))
}

/// As in Kafka, maps a network error to one that clients retry without looking up the coordinator again.
fn client_error(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::NetworkException => ResponseError::CoordinatorLoadInProgress,
        error => error,
    }
}

fn topic_commit(
    RequestedTopic { name, topic_id, partitions }: RequestedTopic<TxnOffsetCommitRequestPartition>,
) -> TopicCommit {
    let partitions = partitions.into_iter().map(|partition| PartitionCommit {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.map(|metadata| metadata.to_string()),
    });
    TopicCommit { topic: name, topic_id, partitions: partitions.collect() }
}

fn code(error: GroupError, version: i16) -> i16 {
    let mapped = match error {
        // Producers do not know member epochs, and only this error lets them abort and continue.
        GroupError::GroupIdNotFound | GroupError::StaleMemberEpoch => GroupError::IllegalGeneration,
        GroupError::CoordinatorLoadInProgress if version < LOADING_SINCE => GroupError::CoordinatorNotAvailable,
        error => error,
    };
    mapped.error_code()
}

fn response(topics: Vec<TopicResult>) -> TxnOffsetCommitResponse {
    let topics = topics.into_iter().map(|TopicResult { name, partitions, .. }| {
        let partitions = partitions.into_iter().map(|(partition, code)| {
            TxnOffsetCommitResponsePartition::default().with_partition_index(partition).with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(TopicName(StrBytes::from(name)))
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

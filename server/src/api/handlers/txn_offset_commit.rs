//! TxnOffsetCommit (KIP-98, KIP-447): stores offsets that take effect if the producer's transaction commits. `group`
//! validates the member.

use std::sync::Arc;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic},
    },
    protocol::StrBytes,
};
use tidemark_wire::{
    newest::{PartitionError, PartitionOffset, TopicErrors, TxnOffsetCommitRequestV6, TxnOffsetCommitResponseV6},
    shape::{Kind, Shape, field},
};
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
                field("name", Kind::String).until(TOPIC_IDS_SINCE - 1),
                field("topic_id", Kind::Uuid).since(TOPIC_IDS_SINCE),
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
/// The first version that names topics by their ids, and whose clients know member epochs (KIP-1319).
const TOPIC_IDS_SINCE: i16 = 6;

pub(in crate::api) fn handle(context: &RequestContext, request: TxnOffsetCommitRequest) -> HandlerAction {
    let requested = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| PartitionOffset {
            partition: partition.partition_index,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: partition.committed_metadata.map(|metadata| metadata.to_string()),
        });
        RequestedTopic { name: topic.name.to_string(), topic_id: Uuid::nil(), partitions: partitions.collect() }
    });
    let newest = TxnOffsetCommitRequestV6 {
        transactional_id: request.transactional_id.to_string(),
        group_id: request.group_id.to_string(),
        producer_id: request.producer_id.0,
        producer_epoch: request.producer_epoch,
        generation_id: request.generation_id,
        member_id: request.member_id.to_string(),
        instance_id: request.group_instance_id.map(|id| id.to_string()),
        topics: Vec::new(),
    };
    commit(context, newest, requested.collect())
}

pub(in crate::api) fn handle_newest(context: &RequestContext, mut request: TxnOffsetCommitRequestV6) -> HandlerAction {
    let topics = std::mem::take(&mut request.topics).into_iter();
    let requested = topics.map(|topic| RequestedTopic {
        name: String::new(),
        topic_id: topic.topic_id,
        partitions: topic.partitions,
    });
    commit(context, request, requested.collect())
}

fn commit(
    context: &RequestContext,
    request: TxnOffsetCommitRequestV6,
    requested: Vec<RequestedTopic<PartitionOffset>>,
) -> HandlerAction {
    let authorized = context.authorize_transaction(Operation::Write, &request.transactional_id);
    let authorized = authorized.and_then(|()| context.authorize_group(Operation::Read, &request.group_id));
    let version = context.version;
    let index = |partition: &PartitionOffset| partition.partition;
    let (topics, pending) = GroupTopics::sort(context, authorized, requested, index).ask(index);
    if topics.is_empty() {
        return HandlerAction::Exclusive(Box::pin(async move { response(pending.answered(Ok(Vec::new())), version) }));
    }
    let producer = ProducerIdentity { id: request.producer_id, epoch: request.producer_epoch };
    let protocol = TxnProtocol::of(version, ABORTABLE_SINCE, ADDING_SINCE);
    let writer = Writer { transactional_id: request.transactional_id, producer, protocol };
    let mut commit = CommitOffsets {
        group_id: request.group_id,
        generation_id: request.generation_id,
        supports_member_epochs: true,
        member_id: request.member_id,
        group_instance_id: request.instance_id,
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
        response(pending.answered(outcome), version)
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

fn topic_commit(RequestedTopic { name, topic_id, partitions }: RequestedTopic<PartitionOffset>) -> TopicCommit {
    let partitions = partitions.into_iter().map(|PartitionOffset { partition, offset, leader_epoch, metadata }| {
        PartitionCommit { partition, offset, leader_epoch, metadata }
    });
    TopicCommit { topic: name, topic_id, partitions: partitions.collect() }
}

fn code(error: GroupError, version: i16) -> i16 {
    let mapped = match error {
        // Older producers do not know member epochs, and only this error lets them abort and continue.
        GroupError::GroupIdNotFound | GroupError::StaleMemberEpoch if version < TOPIC_IDS_SINCE => {
            GroupError::IllegalGeneration
        }
        GroupError::CoordinatorLoadInProgress if version < LOADING_SINCE => GroupError::CoordinatorNotAvailable,
        error => error,
    };
    mapped.error_code()
}

fn response(topics: Vec<TopicResult>, version: i16) -> Result<Reply, String> {
    if version >= TOPIC_IDS_SINCE {
        let topics = topics.into_iter().map(|TopicResult { topic_id, partitions, .. }| {
            let partitions =
                partitions.into_iter().map(|(partition, error_code)| PartitionError { partition, error_code });
            TopicErrors { topic_id, partitions: partitions.collect() }
        });
        return Reply::encode(&TxnOffsetCommitResponseV6 { throttle_time_ms: 0, topics: topics.collect() }, version);
    }
    let topics = topics.into_iter().map(|TopicResult { name, partitions, .. }| {
        let partitions = partitions.into_iter().map(|(partition, code)| {
            TxnOffsetCommitResponsePartition::default().with_partition_index(partition).with_error_code(code)
        });
        TxnOffsetCommitResponseTopic::default()
            .with_name(TopicName(StrBytes::from(name)))
            .with_partitions(partitions.collect())
    });
    Reply::encode(&TxnOffsetCommitResponse::default().with_topics(topics.collect()), version)
}

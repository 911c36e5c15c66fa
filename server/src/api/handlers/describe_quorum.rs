//! DescribeQuorum (KIP-595, KIP-836, KIP-853): reports the state of the metadata log's replicas.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName,
        describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
    },
};
use tidemark_wire::{
    own_topics::METADATA,
    shape::{Kind, Shape, field},
};
use tokio::time::Instant;

use crate::{
    api::{
        context::RequestContext,
        error_code::{NONE, denial_text},
        reply::{HandlerAction, Reply},
        topic::text,
    },
    controller::{ControllerError, Quorum, QuorumReplica},
    metadata::{Image, NO_BROKER, Operation},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[field(
        "topics",
        Kind::Array(&[
            field("topic_name", Kind::String),
            field("partitions", Kind::Array(&[field("partition_index", Kind::Int32)])),
        ]),
    )],
};

/// The only topic that this API describes.
const TOPIC: &str = METADATA.name;
/// The listener name under which the Raft port is reported.
const LISTENER: &str = "CONTROLLER";

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeQuorumRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Describe) {
        let response =
            DescribeQuorumResponse::default().with_error_code(denial.code()).with_error_message(denial_text(denial));
        return HandlerAction::ready(&response, context.version);
    }
    let known = match request.topics.as_slice() {
        [topic] => &*topic.topic_name == TOPIC && matches!(&topic.partitions[..], [only] if only.partition_index == 0),
        _ => false,
    };
    if !known {
        return HandlerAction::ready(&unknown(request), context.version);
    }
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let log = context.broker.partitions.metadata_log();
        let is_controller = log.may_serve_reads(Instant::now()).await && log.role().leads();
        let reply = Reply::encode(&describe(&context, is_controller), context.version)?;
        Ok(Reply { not_controller: !is_controller, ..reply })
    })
}

/// Another broker than the controller answers only if it could not forward the request, and then it names no leader.
fn describe(context: &RequestContext, is_controller: bool) -> DescribeQuorumResponse {
    let controller = &context.broker.controller;
    let mut quorum = controller.quorum();
    if !is_controller {
        quorum.leader_id = NO_BROKER;
    }
    let image = controller.image();
    let nodes = nodes(&quorum, &image);
    let described = partition(quorum, &image, context.version);
    let topic = TopicData::default().with_topic_name(TopicName(text(TOPIC))).with_partitions(vec![described]);
    let mut response = DescribeQuorumResponse::default().with_error_code(NONE).with_topics(vec![topic]);
    if context.version >= 2 {
        response = response.with_nodes(nodes);
    }
    response
}

fn partition(quorum: Quorum, image: &Image, version: i16) -> PartitionData {
    let directory = |id: i32| image.broker(id).map(|broker| broker.directory_id).filter(|_| version >= 2);
    let state = |replica: QuorumReplica| {
        let directory_id = directory(replica.broker_id).unwrap_or_default();
        state(replica).with_replica_directory_id(directory_id)
    };
    let states = |replicas: Vec<QuorumReplica>| replicas.into_iter().map(state).collect();
    PartitionData::default()
        .with_partition_index(0)
        .with_error_code(NONE)
        .with_leader_id(BrokerId(quorum.leader_id))
        .with_leader_epoch(quorum.leader_epoch)
        .with_high_watermark(quorum.high_watermark)
        .with_current_voters(states(quorum.voters))
        .with_observers(states(quorum.observers))
}

fn state(replica: QuorumReplica) -> ReplicaState {
    ReplicaState::default()
        .with_replica_id(BrokerId(replica.broker_id))
        .with_log_end_offset(replica.log_end_offset)
        .with_last_fetch_timestamp(replica.last_fetch_ms)
        .with_last_caught_up_timestamp(replica.last_caught_up_ms)
}

/// The addresses of the voters that have a Raft port.
fn nodes(quorum: &Quorum, image: &Image) -> Vec<Node> {
    let node = |voter: &QuorumReplica| {
        let raft = image.broker(voter.broker_id)?.raft.as_ref()?;
        let listener = Listener::default().with_name(text(LISTENER)).with_host(text(&raft.host)).with_port(raft.port);
        Some(Node::default().with_node_id(BrokerId(voter.broker_id)).with_listeners(vec![listener]))
    };
    quorum.voters.iter().filter_map(node).collect()
}

fn unknown(request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let error = ResponseError::UnknownTopicOrPartition.code();
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error)
                .with_error_message(Some(text(&ControllerError::UnknownTopic.to_string())))
        });
        TopicData::default().with_partitions(partitions.collect()).with_topic_name(topic.topic_name)
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

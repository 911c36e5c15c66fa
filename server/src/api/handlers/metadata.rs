//! Metadata: lists brokers, topics, partitions and leaders. It can create missing topics automatically.

use std::{collections::HashSet, sync::Arc};

use kafka_protocol::{
    error::ResponseError,
    messages::{
        BrokerId, MetadataRequest, MetadataResponse, TopicName,
        metadata_request::MetadataRequestTopic,
        metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
    },
    protocol::StrBytes,
};
use tidemark_wire::{
    own_topics::is_coordinated,
    shape::{Kind, Shape, field},
};
use uuid::Uuid;

use crate::{
    api::{
        access::OPERATIONS_NOT_REQUESTED,
        auto_create,
        context::{BrokerServices, RequestContext},
        internal_topic::automatic,
        reply::HandlerAction,
        topic::{Endpoint, PartitionDescription, brokers, controller_id, describe, text},
    },
    controller::NewTopic,
    metadata::{Image, Operation, ResourceType, Topic, check_topic_name},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 9,
    fields: &[
        field(
            "topics",
            Kind::Array(&[field("topic_id", Kind::Uuid).since(10), field("name", Kind::String).nullable_since(10)]),
        )
        .nullable_since(1),
        field("allow_auto_topic_creation", Kind::Bool).since(4),
        field("include_cluster_authorized_operations", Kind::Bool).since(8).until(10),
        field("include_topic_authorized_operations", Kind::Bool).since(8),
    ],
};

/// The requested topics.
enum TopicSelection {
    All,
    Names(Vec<TopicName>),
    Ids(Vec<Uuid>),
}

pub(in crate::api) fn handle(context: &RequestContext, request: MetadataRequest) -> HandlerAction {
    let version = context.version;
    let mut wanted = match wanted(&request, version) {
        Ok(wanted) => wanted,
        Err(error) => return HandlerAction::ready(&refused(request, error), version),
    };
    let image = context.broker.controller.image();
    let creates = request.allow_auto_topic_creation && context.broker.config.auto_create_topics;
    let denied = remove_denied(context, &image, &mut wanted, creates);
    let missing = match &wanted {
        TopicSelection::Names(names) if creates => missing(&context.broker, &image, names),
        _ => Vec::new(),
    };
    // As in Kafka, a topic that this request creates appears only in the response to the client's retry.
    let mut response = response(context, &image, &request, &wanted);
    response.topics.extend(denied);
    if missing.is_empty() || context.is_impaired() {
        return context.respond_or_send_away(&response, response.topics.iter().any(may_be_known_elsewhere));
    }
    let context = context.clone();
    HandlerAction::decided(version, async move {
        auto_create::create(&context, &missing).await;
        response
    })
}

/// Whether a broker with newer metadata may know the topic, or other leaders for it.
fn may_be_known_elsewhere(topic: &MetadataResponseTopic) -> bool {
    topic.partitions.is_empty() || topic.partitions.iter().any(|partition| partition.replica_nodes.len() > 1)
}

fn wanted(request: &MetadataRequest, version: i16) -> Result<TopicSelection, ResponseError> {
    let Some(topics) = &request.topics else { return Ok(TopicSelection::All) };
    // Version 0 has no null list, so an empty list selects all topics.
    if version == 0 && topics.is_empty() {
        return Ok(TopicSelection::All);
    }
    let named_by_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil();
    if version < 12 && topics.iter().any(|topic| topic.name.is_none() || named_by_id(topic)) {
        return Err(ResponseError::InvalidRequest);
    }
    // If any topic has an id, names are ignored (`KafkaApis.handleTopicMetadataRequest`).
    if topics.iter().any(named_by_id) {
        let mut seen = HashSet::new();
        let ids = topics.iter().filter(|topic| named_by_id(topic)).map(|topic| topic.topic_id);
        return Ok(TopicSelection::Ids(ids.filter(|id| seen.insert(*id)).collect()));
    }
    // Kafka fails on a topic with neither name nor id, which its clients never send.
    if topics.iter().any(|topic| topic.name.is_none()) {
        return Err(ResponseError::UnknownServerError);
    }
    let mut seen = HashSet::new();
    Ok(TopicSelection::Names(
        topics.iter().filter_map(|topic| topic.name.clone()).filter(|name| seen.insert(name.clone())).collect(),
    ))
}

/// Kafka's response to an invalid request (`MetadataRequest.getErrorResponse`).
fn refused(request: MetadataRequest, error: ResponseError) -> MetadataResponse {
    let topics = request.topics.unwrap_or_default().into_iter().map(|topic| {
        MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_name(Some(topic.name.unwrap_or_default()))
            .with_topic_id(topic.topic_id)
    });
    MetadataResponse::default().with_cluster_id(None).with_topics(topics.collect()).with_error_code(error.code())
}

fn missing(broker: &BrokerServices, image: &Image, names: &[TopicName]) -> Vec<NewTopic> {
    let unknown = names.iter().filter(|name| image.topic(name).is_none() && check_topic_name(name).is_ok());
    unknown.map(|name| automatic(broker, name)).collect()
}

/// Removes the topics that the client may not describe, or would create without permission, and returns their results.
/// A result repeats only the name or the id that the client sent.
fn remove_denied(
    context: &RequestContext,
    image: &Image,
    wanted: &mut TopicSelection,
    creates: bool,
) -> Vec<MetadataResponseTopic> {
    let denied = || MetadataResponseTopic::default().with_error_code(ResponseError::TopicAuthorizationFailed.code());
    let is_denied = |name: &str| {
        context.authorize_topic(Operation::Describe, name).is_err()
            || (creates
                && image.topic(name).is_none()
                && context.authorize_cluster_or_topic(Operation::Create, name).is_err())
    };
    match wanted {
        TopicSelection::All => Vec::new(),
        TopicSelection::Names(names) => {
            names.extract_if(.., |name| is_denied(name)).map(|name| denied().with_name(Some(name))).collect()
        }
        TopicSelection::Ids(ids) => {
            let ids = ids.extract_if(.., |id| image.topic_by_id(*id).is_some_and(|topic| is_denied(&topic.name)));
            ids.map(|id| denied().with_name(None).with_topic_id(id)).collect()
        }
    }
}

fn response(
    context: &RequestContext,
    image: &Image,
    request: &MetadataRequest,
    wanted: &TopicSelection,
) -> MetadataResponse {
    let operations = |name: &str| match request.include_topic_authorized_operations {
        true => context.authorized_operations(ResourceType::Topic, name),
        false => OPERATIONS_NOT_REQUESTED,
    };
    let known = |topic: &Arc<Topic>| described(context, image, topic, operations(&topic.name));
    // Kafka's order is unknown ids, known topics, and then unknown names.
    let topics = match wanted {
        TopicSelection::All => context.visible_topics(image).into_iter().map(known).collect(),
        TopicSelection::Names(names) => {
            let unknown = names.iter().filter(|name| image.topic(name).is_none());
            let unknown = unknown.map(|name| unknown_name(name, operations(name)));
            names.iter().filter_map(|name| image.topic(name)).map(known).chain(unknown).collect()
        }
        TopicSelection::Ids(ids) => {
            let unknown = ids.iter().filter(|id| image.topic_by_id(**id).is_none()).map(|id| unknown_id(*id));
            unknown.chain(ids.iter().filter_map(|id| image.topic_by_id(*id)).map(known)).collect()
        }
    };
    let brokers = brokers(context, image).map(|Endpoint { id, host, port, rack }| {
        MetadataResponseBroker::default().with_node_id(id).with_host(host).with_port(port).with_rack(rack)
    });
    let cluster_operations = match request.include_cluster_authorized_operations {
        true => context.authorized_cluster_operations(),
        false => OPERATIONS_NOT_REQUESTED,
    };
    MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(text(image.cluster_id())))
        .with_controller_id(controller_id(context, image))
        .with_topics(topics)
        .with_cluster_authorized_operations(cluster_operations)
}

fn unknown_name(name: &TopicName, operations: i32) -> MetadataResponseTopic {
    let error = match check_topic_name(name) {
        Ok(()) => ResponseError::UnknownTopicOrPartition,
        Err(_) => ResponseError::InvalidTopicException,
    };
    MetadataResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(name.clone()))
        .with_is_internal(is_coordinated(name))
        .with_topic_authorized_operations(operations)
}

fn unknown_id(id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic::default()
        .with_error_code(ResponseError::UnknownTopicId.code())
        .with_name(None)
        .with_topic_id(id)
}

fn described(context: &RequestContext, image: &Image, topic: &Topic, operations: i32) -> MetadataResponseTopic {
    let partitions = (0..).zip(&topic.partitions).map(|(index, info)| {
        let mut described =
            describe(&context.broker, image, (topic.id, index), info).on_listener(context, image, context.version >= 6);
        let error_code = match context.version {
            0 => hide_offline(&mut described),
            _ => described.error_code(),
        };
        MetadataResponsePartition::default()
            .with_error_code(error_code)
            .with_partition_index(index)
            .with_leader_id(described.leader.unwrap_or(BrokerId(-1)))
            .with_leader_epoch(described.leader_epoch)
            .with_isr_nodes(described.isr)
            .with_replica_nodes(described.replicas)
            .with_offline_replicas(described.offline)
    });
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from(topic.name.clone()))))
        .with_topic_id(topic.id)
        .with_is_internal(is_coordinated(&topic.name) || image.is_route_state(&topic.name))
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(operations)
}

/// Clients of version 0 fail on a replica whose broker is not listed, so they get an error code instead of the replica.
fn hide_offline(described: &mut PartitionDescription) -> i16 {
    if described.leader.is_some() && !described.offline.is_empty() {
        described.replicas.retain(|id| !described.offline.contains(id));
        return ResponseError::ReplicaNotAvailable.code();
    }
    described.error_code()
}

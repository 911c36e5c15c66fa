//! ListConfigResources (KIP-1142): lists topics, brokers, and the groups and metrics subscriptions that have settings.

use std::collections::HashSet;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        ListConfigResourcesRequest, ListConfigResourcesResponse, list_config_resources_response::ConfigResource,
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::NONE,
        reply::HandlerAction,
        resource::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
        topic::text,
    },
    metadata::{ConfigOwner, Image, Operation},
};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: 0, fields: &[field("resource_types", Kind::List(&Kind::Int8)).since(1)] };

/// Every type, in Kafka's order.
const TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

pub(in crate::api) fn handle(context: &RequestContext, request: ListConfigResourcesRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::DescribeConfigs) {
        let response = ListConfigResourcesResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let requested = match (context.version, request.resource_types.is_empty()) {
        (0, _) => vec![CLIENT_METRICS],
        (_, true) => TYPES.to_vec(),
        (_, false) => request.resource_types,
    };
    if requested.iter().any(|kind| !TYPES.contains(kind)) {
        let code = ResponseError::UnsupportedVersion.code();
        return HandlerAction::ready(&ListConfigResourcesResponse::default().with_error_code(code), context.version);
    }
    let image = context.broker.controller.image();
    let mut seen = HashSet::new();
    let resources = requested.into_iter().filter(|kind| seen.insert(*kind)).flat_map(|kind| resources(&image, kind));
    let response =
        ListConfigResourcesResponse::default().with_error_code(NONE).with_config_resources(resources.collect());
    HandlerAction::ready(&response, context.version)
}

fn resources(image: &Image, kind: i8) -> Vec<ConfigResource> {
    let named = |name: &str| ConfigResource::default().with_resource_type(kind).with_resource_name(text(name));
    match kind {
        TOPIC => image.topics().map(|topic| named(&topic.name)).collect(),
        BROKER | BROKER_LOGGER => image.brokers().map(|broker| named(&broker.id.to_string())).collect(),
        _ => {
            let is_requested = |owner: &&ConfigOwner| matches!(owner, ConfigOwner::Group(_)) == (kind == GROUP);
            image.owner_configs().keys().filter(is_requested).map(|owner| named(owner.name())).collect()
        }
    }
}

//! IncrementalAlterConfigs: sets or resets single settings, or changes the items of a list.

use std::collections::HashMap;

use bytes::Bytes;
use kafka_protocol::{
    error::ResponseError,
    messages::{
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        incremental_alter_configs_response::AlterConfigsResourceResponse,
    },
    protocol::Decodable,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::NONE,
        propagation,
        reply::HandlerAction,
        resource::{self, BROKER_LOGGER, ResourceError, check_logger_owner},
        share::{
            letter_owner::{self, OWNER},
            stored_queue,
        },
        topic::text,
    },
    controller::{ConfigChange, ConfigOp, Resource},
    metadata::{Operation, broker_config::split_listener_prefix},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 1,
    fields: &[
        field(
            "resources",
            Kind::Array(&[
                field("resource_type", Kind::Int8),
                field("resource_name", Kind::String),
                field(
                    "configs",
                    Kind::Array(&[
                        field("name", Kind::String),
                        field("config_operation", Kind::Int8),
                        field("value", Kind::String).nullable_since(0),
                    ]),
                ),
            ]),
        ),
        field("validate_only", Kind::Bool),
    ],
};

/// Whether the receiving broker handles a request instead of the controller.
pub(in crate::api) fn is_local(context: &RequestContext, body: Bytes) -> bool {
    let request = IncrementalAlterConfigsRequest::decode(&mut { body }, context.version);
    request.is_ok_and(|request| {
        !request.resources.is_empty() && request.resources.iter().all(|resource| is_local_resource(context, resource))
    })
}

fn is_local_resource(context: &RequestContext, resource: &AlterConfigsResource) -> bool {
    is_logger(resource) || asks_for_reload(context, resource)
}

/// Kafka reloads a keystore or a truststore when its settings are set to the values that they have already. This broker
/// reloads the files by itself, so the request succeeds and changes nothing.
fn asks_for_reload(context: &RequestContext, resource: &AlterConfigsResource) -> bool {
    let is_repeated = |config: &AlterableConfig| {
        config.config_operation == 0
            && ["ssl.key", "ssl.truststore."]
                .iter()
                .any(|family| split_listener_prefix(&config.name).1.starts_with(family))
            && config.value.as_ref().is_some_and(|value| context.broker.controller.is_in_file(&config.name, value))
    };
    let own = resource::parse(resource.resource_type, &resource.resource_name);
    own == Ok(Resource::Broker(Some(context.broker.node_id)))
        && !resource.configs.is_empty()
        && resource.configs.iter().all(is_repeated)
}

fn is_logger(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == BROKER_LOGGER
}

pub(in crate::api) fn handle(context: &RequestContext, request: IncrementalAlterConfigsRequest) -> HandlerAction {
    let (controller, received_by) = (context.broker.controller.clone(), context.received_by);
    let local = request.resources.iter().filter(|resource| is_local_resource(context, resource));
    let mut named: HashMap<&str, usize> = HashMap::new();
    let loggers = local.clone().filter(|resource| is_logger(resource));
    loggers.for_each(|resource| *named.entry(&resource.resource_name).or_default() += 1);
    let of_local = local.map(|resource| match named.get(&*resource.resource_name) {
        _ if !is_logger(resource) => {
            resource::authorize(context, Operation::AlterConfigs, resource.resource_type, &resource.resource_name)
        }
        Some(2..) => Err(doubled()),
        _ => resource::authorize(context, Operation::AlterConfigs, BROKER_LOGGER, &resource.resource_name)
            .and_then(|()| check_logger_owner(context, &resource.resource_name))
            .and_then(|()| context.broker.config.loggers.alter(resource, request.validate_only)),
    });
    let mut of_local = of_local.collect::<Vec<_>>().into_iter();
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let parsed = request
            .resources
            .iter()
            .filter(|resource| !is_local_resource(&context, resource))
            .map(|resource| parse(&context, resource))
            .collect();
        let decide = |readable: Vec<_>| async move {
            controller.incremental_alter_configs(&readable, received_by, request.validate_only).await
        };
        let mut outcomes = resource::decided(parsed, decide).await.into_iter();
        // A record that dies right after this response must get its dead letter.
        if !request.validate_only
            && outcomes.as_slice().contains(&Ok(()))
            && request.resources.iter().any(|one| one.resource_type == resource::GROUP)
        {
            propagation::await_all_brokers(&context.broker).await;
        }
        let responses = request.resources.into_iter().map(|resource| {
            let outcome = if is_local_resource(&context, &resource) { of_local.next() } else { outcomes.next() };
            if outcome == Some(Ok(())) && !request.validate_only {
                let keys = resource.configs.iter().map(|config| config.name.as_str());
                resource::audit_change(&context, resource.resource_type, &resource.resource_name, keys);
            }
            response(resource, outcome.unwrap_or_else(|| Err(doubled())))
        });
        IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
    })
}

fn doubled() -> ResourceError {
    let message = "Each resource must appear at most once.".to_owned();
    ResourceError { code: ResponseError::InvalidRequest.code(), message }
}

fn parse(
    context: &RequestContext,
    resource: &AlterConfigsResource,
) -> Result<(Resource, Vec<ConfigChange>), ResourceError> {
    resource::authorize(context, Operation::AlterConfigs, resource.resource_type, &resource.resource_name)?;
    let parsed = resource::parse(resource.resource_type, &resource.resource_name)?;
    if let Resource::Topic(topic) = &parsed {
        context.confine_tenants_settings(topic, resource.configs.iter().map(|config| config.name.as_str()))?;
    }
    let changes = resource.configs.iter().map(|config| {
        context.confine_setting(&resource.resource_name, &config.name)?;

        let op = match config.config_operation {
            0 => ConfigOp::Set,
            1 => ConfigOp::Delete,
            2 => ConfigOp::Append,
            3 => ConfigOp::Subtract,
            other => {
                let code = ResponseError::InvalidRequest.code();
                return Err(ResourceError { code, message: format!("Unknown operation type {other}") });
            }
        };
        Ok(ConfigChange { key: config.name.to_string(), op, value: config.value.as_ref().map(ToString::to_string) })
    });
    let mut changes: Vec<_> = changes.collect::<Result<_, _>>()?;
    let named: Vec<_> = changes.iter().map(|change| (change.key.as_str(), change.value.as_deref())).collect();
    stored_queue::check_change(context, &parsed, &named)?;
    if let value @ Some(_) = letter_owner::after_change(context, &parsed, &named)? {
        changes.retain(|change| change.key != OWNER);
        changes.push(ConfigChange { key: OWNER.to_owned(), op: ConfigOp::Set, value });
    }
    Ok((parsed, changes))
}

fn response(resource: AlterConfigsResource, outcome: Result<(), ResourceError>) -> AlterConfigsResourceResponse {
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name);
    match outcome {
        Ok(()) => response.with_error_code(NONE).with_error_message(None),
        Err(ResourceError { code, message }) => response.with_error_code(code).with_error_message(Some(text(&message))),
    }
}

//! AlterConfigs: replaces all settings of a resource.

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, alter_configs_request::AlterConfigsResource,
    alter_configs_response::AlterConfigsResourceResponse,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::NONE,
        reply::HandlerAction,
        resource::{self, ResourceError},
        share::{
            letter_owner::{self, OWNER},
            stored_queue,
        },
        topic::text,
    },
    controller::Resource,
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[
        field(
            "resources",
            Kind::Array(&[
                field("resource_type", Kind::Int8),
                field("resource_name", Kind::String),
                field(
                    "configs",
                    Kind::Array(&[field("name", Kind::String), field("value", Kind::String).nullable_since(0)]),
                ),
            ]),
        ),
        field("validate_only", Kind::Bool),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: AlterConfigsRequest) -> HandlerAction {
    let (controller, received_by) = (context.broker.controller.clone(), context.received_by);
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let parsed = request.resources.iter().map(|resource| parse(&context, resource)).collect();
        let decide = |readable: Vec<_>| async move {
            controller.alter_configs(&readable, received_by, request.validate_only).await
        };
        let outcomes = resource::decided(parsed, decide).await;
        for (resource, outcome) in request.resources.iter().zip(&outcomes) {
            if outcome.is_ok() && !request.validate_only {
                let keys = resource.configs.iter().map(|config| config.name.as_str());
                resource::audit_change(&context, resource.resource_type, &resource.resource_name, keys);
            }
        }
        let responses =
            request.resources.into_iter().zip(outcomes).map(|(resource, outcome)| response(resource, outcome));
        AlterConfigsResponse::default().with_responses(responses.collect())
    })
}

type Replacement = (Resource, Vec<(String, Option<String>)>);

fn parse(context: &RequestContext, resource: &AlterConfigsResource) -> Result<Replacement, ResourceError> {
    resource::authorize(context, Operation::AlterConfigs, resource.resource_type, &resource.resource_name)?;
    let parsed = resource::parse(resource.resource_type, &resource.resource_name)?;
    let configs = resource.configs.iter();
    let named: Vec<_> = configs.clone().map(|config| (config.name.as_str(), config.value.as_deref())).collect();
    if let Resource::Topic(topic) = &parsed {
        // This request also removes every setting that it does not name.
        let image = context.broker.controller.image();
        let removed = image.topic(topic).into_iter().flat_map(|topic| topic.configs.keys().map(String::as_str));
        context.confine_tenants_settings(topic, named.iter().map(|(key, _)| *key).chain(removed))?;
    }
    stored_queue::check_change(context, &parsed, &named)?;
    let owner = letter_owner::after_change(context, &parsed, &named)?;
    let configs = configs.filter(|config| owner.is_none() || config.name.as_str() != OWNER);
    let configs = configs.map(|config| (config.name.to_string(), config.value.as_ref().map(ToString::to_string)));
    Ok((parsed, configs.chain(owner.clone().map(|owner| (OWNER.to_owned(), Some(owner)))).collect()))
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

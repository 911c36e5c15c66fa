//! DescribeConfigs: lists the settings of a resource with the source of each value.

use std::collections::HashSet;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DescribeConfigsRequest, DescribeConfigsResponse,
        describe_configs_request::DescribeConfigsResource,
        describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym},
    },
    protocol::StrBytes,
};
use tidemark_wire::{
    payload,
    shape::{Kind, Shape, field},
};

use crate::{
    api::{
        config_entry::{ConfigEntry, TopicEntries, broker_default_entries, broker_entries, owner_entries},
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
        resource::{self, BROKER_LOGGER, ResourceError, check_logger_owner},
        topic::text,
    },
    controller::{ControllerError, Resource},
    metadata::{Image, Operation, ResourceType, check_topic_name, topic_config::parsed_text},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 4,
    fields: &[
        field(
            "resources",
            Kind::Array(&[
                field("resource_type", Kind::Int8),
                field("resource_name", Kind::String),
                field("configuration_keys", Kind::List(&Kind::String)).nullable_since(0),
            ]),
        ),
        field("include_synonyms", Kind::Bool),
        field("include_documentation", Kind::Bool).since(3),
    ],
};

/// The most repeated resources in a request. Without a limit, a response could be thousands of times larger than its
/// request.
const REPEATS_MAX: usize = 100;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeConfigsRequest) -> HandlerAction {
    let image = context.broker.controller.image();
    let show = Details { synonyms: request.include_synonyms, docs: request.include_documentation };
    let entries = TopicEntries::new(&context.broker.controller);
    let mut seen = HashSet::new();
    let mut repeats = 0;
    let results = request.resources.into_iter().map(|resource| {
        repeats += usize::from(!seen.insert((resource.resource_type, resource.resource_name.clone())));
        let described = match repeats {
            ..=REPEATS_MAX => described(context, &image, &resource, show, &entries),
            _ => Err(repeated()),
        };
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        match described {
            Ok(configs) => result.with_error_code(NONE).with_error_message(Some(StrBytes::new())).with_configs(configs),
            Err(ResourceError { code, message }) => {
                result.with_error_code(code).with_error_message(Some(text(&message)))
            }
        }
    });
    HandlerAction::ready(&DescribeConfigsResponse::default().with_results(results.collect()), context.version)
}

fn repeated() -> ResourceError {
    let message = "The request repeats too many resources.".to_owned();
    ResourceError { code: ResponseError::InvalidRequest.code(), message }
}

#[derive(Clone, Copy)]
struct Details {
    synonyms: bool,
    docs: bool,
}

fn described(
    context: &RequestContext,
    image: &Image,
    requested: &DescribeConfigsResource,
    show: Details,
    entries: &TopicEntries,
) -> Result<Vec<DescribeConfigsResourceResult>, ResourceError> {
    // Both a null and an empty list select all keys.
    let keys = requested.configuration_keys.as_deref().filter(|keys| !keys.is_empty());
    // Whoever may read the records must get the same answers about them as everybody else.
    let is_for_reader = requested.resource_type == resource::TOPIC
        && keys.is_some_and(|keys| keys.iter().all(|key| payload::KEYS.contains(&key.as_str())))
        && context.may(Operation::Read, ResourceType::Topic, &requested.resource_name);
    if !is_for_reader {
        resource::authorize(context, Operation::DescribeConfigs, requested.resource_type, &requested.resource_name)?;
    }
    let controller = &context.broker.controller;
    let wanted = |entry: &ConfigEntry<'_>| keys.is_none_or(|keys| keys.iter().any(|key| **key == *entry.name));
    let shown = |entry: ConfigEntry<'_>| result(entry, show);
    if requested.resource_type == BROKER_LOGGER {
        check_logger_owner(context, &requested.resource_name).map_err(with_describe_message)?;
        let entries = context.broker.config.loggers.entries().into_iter().filter(wanted).map(shown);
        return Ok(entries.map(|entry| entry.with_documentation(Some(StrBytes::new()))).collect());
    }
    match resource::parse(requested.resource_type, &requested.resource_name).map_err(with_describe_message)? {
        Resource::Topic(name) => {
            check_topic_name(&name).map_err(|error| ControllerError::InvalidTopic(error.to_string()))?;
            let unknown = || ResourceError { code: ControllerError::UnknownTopic.error_code(), message: String::new() };
            let topic = image.topic(&name).ok_or_else(unknown)?;
            Ok(entries.of(&topic.configs).filter(wanted).map(shown).collect())
        }
        Resource::Owner(owner) if owner.name().is_empty() => {
            Err(ControllerError::InvalidRequest("A name must not be empty.".into()).into())
        }
        Resource::Owner(owner) => Ok(owner_entries(controller, &owner).filter(wanted).map(shown).collect()),
        Resource::Broker(None) => Ok(broker_default_entries(image).into_iter().filter(wanted).map(shown).collect()),
        Resource::Broker(Some(id)) if id == context.broker.node_id => {
            Ok(broker_entries(controller).into_iter().filter(wanted).map(shown).collect())
        }
        Resource::Broker(Some(id)) => Err(ResourceError {
            code: ResponseError::InvalidRequest.code(),
            message: format!(
                "Unexpected broker id, expected {} or empty string, but received {id}",
                context.broker.node_id
            ),
        }),
    }
}

fn result(entry: ConfigEntry<'_>, show: Details) -> DescribeConfigsResourceResult {
    // This API shows normalized values, whereas CreateTopics shows them as they were sent.
    let parsed =
        |value: String| entry.kind.map_or_else(|| value.clone(), |kind| parsed_text(&entry.name, kind, &value));
    let synonyms = entry.synonyms.into_iter().filter(|_| show.synonyms).map(|synonym| {
        DescribeConfigsSynonym::default()
            .with_name(synonym.name.into())
            .with_value(synonym.value.map(parsed).map(Into::into))
            .with_source(synonym.source as i8)
    });
    DescribeConfigsResourceResult::default()
        .with_name(text(&entry.name))
        .with_value(entry.value.map(parsed).map(Into::into))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source as i8)
        .with_is_sensitive(entry.sensitive)
        .with_synonyms(synonyms.collect())
        .with_config_type(entry.kind.map_or(0, |kind| kind as i8))
        .with_documentation(entry.doc.filter(|_| show.docs).map(|doc| text(&doc)))
}

/// Kafka uses other messages for these errors in this API than in the APIs that change settings.
fn with_describe_message(error: ResourceError) -> ResourceError {
    let message = match error.message.strip_prefix("Unknown resource type") {
        Some(_) => {
            "This most likely occurs because of a request being malformed by the client library or the message was \
                    sent to an incompatible broker. See the broker logs for more details."
                .to_owned()
        }
        None => error.message.replacen("Node id", "Broker id", 1),
    };
    ResourceError { message, ..error }
}

impl From<ControllerError> for ResourceError {
    fn from(error: ControllerError) -> Self {
        Self { code: error.error_code(), message: error.to_string() }
    }
}

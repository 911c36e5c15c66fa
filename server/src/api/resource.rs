//! The resources of the config APIs (Kafka's `ConfigResource.Type`), and per-item results of administrative requests.

use kafka_protocol::{error::ResponseError, protocol::StrBytes};

use super::{
    context::RequestContext,
    error_code::{NONE, denial_message},
    topic::text,
};
use crate::{
    controller::{ControllerError, Resource},
    metadata::{ConfigOwner, Operation},
};

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// The error of one item in a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ResourceError {
    pub(super) code: i16,
    pub(super) message: String,
}

impl ResourceError {
    pub(super) fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self { code: error.code(), message: message.into() }
    }
}

/// Converts the result of a permission or quota check.
impl From<ResponseError> for ResourceError {
    fn from(denial: ResponseError) -> Self {
        Self::new(denial, denial_message(denial))
    }
}

/// The `error_code` and `error_message` fields for an outcome.
pub(super) fn code_and_message<T>(outcome: &Result<T, ResourceError>) -> (i16, Option<StrBytes>) {
    outcome.as_ref().map_or_else(|error| (error.code, Some(text(&error.message))), |_| (NONE, None))
}

/// Requires a permission on the topic or consumer group, or on the cluster for all other config resources.
pub(super) fn authorize(
    context: &RequestContext,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), ResourceError> {
    match kind {
        TOPIC => context.authorize_topic(operation, name),
        GROUP => context.authorize_group(operation, name),
        _ => context.authorize_cluster(operation),
    }
    .map_err(|denial| context.explain(denial))
}

impl RequestContext {
    /// Words a denial. A user of the core who has come over the link must not be sent to look for ACLs.
    pub(super) fn explain(&self, denial: impl Into<ResourceError>) -> ResourceError {
        let (denial, is_from_core) =
            (denial.into(), self.connection.principal.link_role().is_some() && !self.is_of_edge());
        if is_from_core {
            ResourceError { message: tidemark_wire::edge::DENIED_OVER_LINK.to_owned(), ..denial }
        } else {
            denial
        }
    }
}

/// Writes a change of settings to the audit log. Values are left out, because they can be secrets.
pub(super) fn audit_change<'a>(context: &RequestContext, kind: i8, name: &str, keys: impl Iterator<Item = &'a str>) {
    let kind = match kind {
        TOPIC => "topic",
        BROKER => "broker",
        BROKER_LOGGER => "loggers of broker",
        GROUP => "group",
        _ => "client metrics",
    };
    let name = if name.is_empty() { "<default>" } else { name };
    context.audit("settings changed", format_args!("{kind} {name}: {}", keys.collect::<Vec<_>>().join(", ")));
}

/// The resource of this type and name. An empty broker name means all brokers.
pub(super) fn parse(kind: i8, name: &str) -> Result<Resource, ResourceError> {
    let refuse = |message: String| Err(ResourceError { code: ResponseError::InvalidRequest.code(), message });
    match kind {
        TOPIC => Ok(Resource::Topic(name.to_owned())),
        BROKER if name.is_empty() => Ok(Resource::Broker(None)),
        BROKER => match name.parse() {
            Ok(id) => Ok(Resource::Broker(Some(id))),
            Err(_) => refuse(format!("Node id must be an integer, but it is: {name}")),
        },
        CLIENT_METRICS => Ok(Resource::Owner(ConfigOwner::ClientMetrics(name.to_owned()))),
        GROUP => Ok(Resource::Owner(ConfigOwner::Group(name.to_owned()))),
        other => refuse(format!("Unknown resource type {other}")),
    }
}

/// Checks that a logger resource names the broker that received the request, because log levels are local.
pub(super) fn check_logger_owner(context: &RequestContext, name: &str) -> Result<(), ResourceError> {
    let refuse = |message: String| Err(ResourceError { code: ResponseError::InvalidRequest.code(), message });
    let here = context.broker.node_id;
    match name.parse::<i32>() {
        Ok(id) if id == here && context.received_by == here => Ok(()),
        Ok(id) if id == context.received_by => {
            refuse(format!("Change the loggers of broker {id} in a request that changes nothing else."))
        }
        Ok(id) => refuse(format!("Unexpected node id. Expected {}, but received {id}", context.received_by)),
        Err(_) => refuse(format!("Node id must be an integer, but it is: {name}")),
    }
}

/// Passes the items that passed their checks to the controller, and returns all outcomes in the order of the request.
pub(super) async fn decided<T, Outcome, Decision>(
    checked: Vec<Result<T, ResourceError>>,
    decide: impl FnOnce(Vec<T>) -> Decision,
) -> Vec<Result<Outcome, ResourceError>>
where
    Decision: Future<Output = Vec<Result<Outcome, ControllerError>>>,
{
    let mut valid = Vec::new();
    let checks: Vec<_> = checked.into_iter().map(|item| item.map(|item| valid.push(item))).collect();
    let mut decisions = if valid.is_empty() { Vec::new() } else { decide(valid).await }.into_iter();
    let outcomes = checks.into_iter().map_while(|check| match check {
        Ok(()) => Some(decisions.next()?.map_err(ResourceError::from)),
        Err(error) => Some(Err(error)),
    });
    outcomes.collect()
}

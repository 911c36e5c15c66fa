//! SurveyQueues, one of Tidemark's own requests: lists this broker's receivers, and its queues with dead records.

use tidemark_wire::{queue_admin::SurveyQueuesRequest, shape::Shape};

use crate::{
    api::{HandlerAction, RequestContext},
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = SurveyQueuesRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: SurveyQueuesRequest) -> HandlerAction {
    let SurveyQueuesRequest { group_id } = request;
    let response = context.broker.queues.survey(|group, topic| {
        group_id.as_ref().is_none_or(|wanted| wanted == group)
            && context.may(Operation::Describe, ResourceType::Group, group)
            && context.may_describe_topic(topic)
    });
    HandlerAction::ready(&response, context.version)
}

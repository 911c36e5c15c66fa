//! DescribeStore, a Tidemark request: what this broker has uploaded, and what waits.

use tidemark_wire::{
    shape::Shape,
    tiering::{DescribeStoreRequest, DescribeStoreResponse},
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = DescribeStoreRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, _: DescribeStoreRequest) -> HandlerAction {
    let response = match (context.authorize_cluster(Operation::Describe), &context.broker.tiering) {
        (Err(denial), _) => DescribeStoreResponse { error_code: denial.code(), ..Default::default() },
        (Ok(()), Some(tiering)) => {
            let mut response = tiering.describe();
            response.topics.retain(|topic| context.may_describe_topic(&topic.name));
            response
        }
        (Ok(()), None) => DescribeStoreResponse { problems: context.broker.store_problems(), ..Default::default() },
    };
    HandlerAction::ready(&response, context.version)
}

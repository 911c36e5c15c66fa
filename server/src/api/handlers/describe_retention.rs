//! DescribeRetention, one of Tidemark's own requests: tells a writer how long a topic keeps records.

use tidemark_wire::{
    retries::{DescribeRetentionRequest, DescribeRetentionResponse},
    shape::Shape,
};

use crate::api::{context::RequestContext, error_code::NONE, reply::HandlerAction, writable_partition};

pub(in crate::api) static REQUEST: Shape = DescribeRetentionRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeRetentionRequest) -> HandlerAction {
    let (error_code, retention_ms) = match writable_partition::find(context, &request.topic, request.partition) {
        Ok(partition) => (NONE, partition.retention_ms().unwrap_or(-1)),
        Err(rejection) => (rejection.error_code, -1),
    };
    HandlerAction::ready(&DescribeRetentionResponse { error_code, retention_ms }, context.version)
}

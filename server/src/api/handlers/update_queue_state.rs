//! UpdateQueueState, a request between brokers: a partition's leader loads or stores its state in a share group.

use tidemark_wire::{
    queue::{QueueState, UpdateQueueStateRequest, UpdateQueueStateResponse},
    shape::Shape,
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        error_code::NONE,
        share::{self, ShareError},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = UpdateQueueStateRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: UpdateQueueStateRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let response = match update(&context, &request).await {
            Ok(state) => UpdateQueueStateResponse { error_code: NONE, state },
            Err(ShareError { error_code, .. }) => UpdateQueueStateResponse { error_code, ..Default::default() },
        };
        Reply::encode(&response, context.version)
    })
}

async fn update(context: &RequestContext, request: &UpdateQueueStateRequest) -> Result<QueueState, ShareError> {
    context.authorize_cluster(Operation::ClusterAction)?;
    share::authorize(context, Operation::Read, &request.group_id)?;
    Ok(context.broker.groups.update_queue_state(request).await?)
}

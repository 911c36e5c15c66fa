//! RedriveRecords, one of Tidemark's own requests: makes the originals of dead letters available again.

use tidemark_wire::{
    queue::{ENTRIES_MAX, RedriveRecordsRequest, RedriveRecordsResponse},
    shape::Shape,
};

use crate::api::{
    HandlerAction, Reply, RequestContext,
    share::{self, ShareError},
};

pub(in crate::api) static REQUEST: Shape = RedriveRecordsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: RedriveRecordsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |ShareError { error_code, error_message }| RedriveRecordsResponse {
            error_code,
            error_message,
            ..Default::default()
        };
        Reply::encode(&redrive(&context, request).await.unwrap_or_else(refused), context.version)
    })
}

async fn redrive(
    context: &RequestContext,
    request: RedriveRecordsRequest,
) -> Result<RedriveRecordsResponse, ShareError> {
    let queue = share::open_one(context, &request.group_id, (request.topic_id, request.partition)).await?;
    if request.letters.len() > ENTRIES_MAX {
        return Err(ShareError::invalid("the request has over 10,000 dead letters"));
    }
    let (response, pending) = queue.redrive(request.queue_id, &request.letters)?;
    pending.committed().await?;
    if response.redriven > 0 {
        context.audit("dead letters redriven", &request.group_id);
    }
    Ok(response)
}

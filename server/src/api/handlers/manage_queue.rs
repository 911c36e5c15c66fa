//! ManageQueue, one of Tidemark's own requests: lists, redrives or deletes records of a share group.

use tidemark_wire::{
    queue::ENTRIES_MAX,
    queue_admin::{ManageQueueRequest, ManageQueueResponse, REDRIVE, SHOW_DEAD, SHOW_WAITING},
    shape::Shape,
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ManageQueueRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ManageQueueRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |ShareError { error_code, error_message }| ManageQueueResponse {
            error_code,
            error_message,
            ..Default::default()
        };
        Reply::encode(&manage(&context, &request).await.unwrap_or_else(refused), context.version)
    })
}

async fn manage(context: &RequestContext, request: &ManageQueueRequest) -> Result<ManageQueueResponse, ShareError> {
    let only_shows = [SHOW_WAITING, SHOW_DEAD].contains(&request.action);
    let operation = if only_shows { Operation::Describe } else { Operation::Read };
    share::authorize(context, operation, &request.group_id)?;
    let id = (request.topic_id, request.partition);
    let queue = share::open(context, operation, &request.group_id, &[id], None).await.remove(0)?;
    if request.offsets.len() > ENTRIES_MAX {
        return Err(ShareError::invalid("the request has over 10,000 offsets"));
    }
    let (response, pending) = queue.manage(request)?;
    pending.committed().await?;
    if response.changed > 0 {
        let event = if request.action == REDRIVE { "dead records redriven" } else { "records deleted from queue" };
        context.audit(event, &request.group_id);
    }
    Ok(response)
}

//! FindLostOriginals, one of Tidemark's own requests: names the dead letters whose originals have left the log.

use tidemark_wire::{
    health::{FindLostOriginalsRequest, FindLostOriginalsResponse},
    shape::Shape,
};

use crate::api::{
    HandlerAction, Reply, RequestContext,
    share::{self, ShareError},
};

pub(in crate::api) static REQUEST: Shape = FindLostOriginalsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: FindLostOriginalsRequest) -> HandlerAction {
    let (context, asked) = (context.clone(), request.redrive);
    HandlerAction::now_or_exclusive(async move {
        let queue = share::open_one(&context, &asked.group_id, (asked.topic_id, asked.partition)).await;
        let response = match queue.and_then(|queue| Ok(queue.lost_originals(asked.queue_id, &asked.letters)?)) {
            Ok(numbers) => FindLostOriginalsResponse { numbers, ..Default::default() },
            Err(ShareError { error_code, error_message }) => {
                FindLostOriginalsResponse { error_code, error_message, numbers: Vec::new() }
            }
        };
        Reply::encode(&response, context.version)
    })
}

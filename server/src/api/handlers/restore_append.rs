//! RestoreAppend, an API of Tidemark's own: appends the batches of a backup at their offsets.

use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    backup::{RestoreAppendRequest, RestoreAppendResponse},
    shape::Shape,
};
use tokio::time::timeout;
use uuid::Uuid;

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        reply::{HandlerAction, Reply},
        writable_partition::{COMMIT_TIMEOUT, Rejection},
    },
    metadata::{Operation, Restore},
    partition::Partition,
};

pub(in crate::api) static REQUEST: Shape = RestoreAppendRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: RestoreAppendRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let appended = timeout(COMMIT_TIMEOUT, append(&context, request)).await;
        let response = match appended.unwrap_or_else(|_| Err(ResponseError::RequestTimedOut.into())) {
            Ok(log_end_offset) => RestoreAppendResponse { log_end_offset, ..Default::default() },
            Err(Rejection { error_code, error_message }) => {
                RestoreAppendResponse { error_code, error_message, log_end_offset: -1 }
            }
        };
        Reply::encode(&response, context.version)
    }))
}

/// Returns a partition that the caller may fill from a backup.
pub(super) fn restored_partition(
    context: &RequestContext,
    backup_id: Uuid,
    topic_id: Uuid,
    index: i32,
) -> Result<Arc<Partition>, Rejection> {
    context.authorize_cluster(Operation::Alter)?;
    let image = context.broker.controller.image();
    let is_filled_alone = image.undo().loading.get(&topic_id).is_some_and(|origin| origin.restore_id == backup_id);
    // This broker may not have the first step yet, so the error allows a retry.
    if image.restore() != Restore::Loading(backup_id) && !is_filled_alone {
        let error_message = Some("this backup is not being restored".to_owned());
        return Err(Rejection { error_message, ..ResponseError::NotLeaderOrFollower.into() });
    }
    let partition = context.broker.partitions.get(topic_id, index);
    Ok(partition.filter(|own| own.restored_end().is_some()).ok_or(ResponseError::NotLeaderOrFollower)?)
}

async fn append(context: &RequestContext, request: RestoreAppendRequest) -> Result<i64, Rejection> {
    let partition = restored_partition(context, request.backup_id, request.topic_id, request.partition)?;
    let end = partition.append_restored(request.expected_end, &request.records).await?;
    if !(0..=end).contains(&request.start_offset) || Some(end) < partition.restored_end() {
        return Ok(end);
    }
    let end = partition.abort_restored_transactions().await?;
    if request.start_offset > 0 {
        partition.start_at(request.start_offset).await.map_err(|error| error.response_error())?;
    }
    Ok(end)
}

//! PeekRecords, one of Tidemark's own requests: returns waiting records of a share group without acquiring them.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    queue_admin::DeadKind,
    queue_links::{PeekCursor, PeekRecordsRequest, PeekRecordsResponse},
    shape::Shape,
    share::FetchedPartition,
};
use tokio::time::sleep_until;

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError, ShareFetch},
    },
    metadata::{Operation, topic_config::ShareStart},
    queue::peek_at,
    quota::QuotaKind,
};

pub(in crate::api) static REQUEST: Shape = PeekRecordsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: PeekRecordsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(
        async move { Reply::encode(&respond(&context, request, None).await, context.version) },
    )
}

/// Looks at the dead records of a kind, or else at the waiting ones.
pub(super) async fn respond(
    context: &RequestContext,
    request: PeekRecordsRequest,
    dead: Option<DeadKind>,
) -> PeekRecordsResponse {
    let nothing = |ShareError { error_code, error_message }| {
        (
            PeekCursor { partition: -1, ..Default::default() },
            FetchedPartition { error_code, error_message, ..Default::default() },
        )
    };
    let (cursor, found) = find(context, request, dead).await.unwrap_or_else(nothing);
    let throttle_time_ms = context.charge(QuotaKind::Fetch, found.records.len() as f64);
    PeekRecordsResponse { throttle_time_ms, found, cursor }
}

/// Without records, this fails with the error that has no code.
async fn find(
    context: &RequestContext,
    mut request: PeekRecordsRequest,
    dead: Option<DeadKind>,
) -> Result<(PeekCursor, FetchedPartition), ShareError> {
    let group_id = &request.group_id;
    share::authorize_for_links(context, group_id)?;
    let ids: Vec<_> = request.cursors.iter().map(|cursor| (request.topic_id, cursor.partition)).collect();
    let start = dead.is_none().then(|| share::start_of(context, group_id, ShareStart::Earliest));
    let opened = share::open(context, Operation::Read, group_id, &ids, start).await;
    let mut queues = Vec::new();
    for (cursor, queue) in std::mem::take(&mut request.cursors).into_iter().zip(opened) {
        // A partition without a state has no dead records.
        if dead.is_none() || !queue.as_ref().is_err_and(|error| error.is(ResponseError::GroupIdNotFound)) {
            queues.push(queue?);
            request.cursors.push(cursor);
        }
    }
    // A request that waits returns no records, so a permission that is withdrawn meanwhile does not matter.
    let deadline = ShareFetch::deadline(if request.max_records > 0 { 0 } else { request.max_wait_ms });
    if dead.is_none() {
        queues.iter().for_each(|queue| queue.read_only_committed());
    } else if queues.is_empty() {
        sleep_until(deadline).await;
    }
    peek_at(&queues, &request, dead, deadline).await?.ok_or_else(ShareError::default)
}

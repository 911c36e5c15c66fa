//! PeekRecords, one of Tidemark's own requests: returns waiting records of a share group without acquiring them.

use tidemark_wire::{
    queue_links::{PeekCursor, PeekRecordsRequest, PeekRecordsResponse},
    shape::Shape,
    share::FetchedPartition,
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError, ShareFetch},
    },
    metadata::{Operation, topic_config::ShareStart},
    queue::peek,
    quota::QuotaKind,
};

pub(in crate::api) static REQUEST: Shape = PeekRecordsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: PeekRecordsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let nothing = |ShareError { error_code, error_message }| {
            (
                PeekCursor { partition: -1, ..Default::default() },
                FetchedPartition { error_code, error_message, ..Default::default() },
            )
        };
        let (cursor, found) = find(&context, &request).await.unwrap_or_else(nothing);
        let throttle_time_ms = context.charge(QuotaKind::Fetch, found.records.len() as f64);
        Reply::encode(&PeekRecordsResponse { throttle_time_ms, found, cursor }, context.version)
    })
}

/// Without records, this fails with the error that has no code.
async fn find(
    context: &RequestContext,
    request: &PeekRecordsRequest,
) -> Result<(PeekCursor, FetchedPartition), ShareError> {
    let group_id = &request.group_id;
    share::authorize_for_links(context, group_id)?;
    let ids: Vec<_> = request.cursors.iter().map(|cursor| (request.topic_id, cursor.partition)).collect();
    let start = Some(share::start_of(context, group_id, ShareStart::Earliest));
    let queues: Vec<_> =
        share::open(context, Operation::Read, group_id, &ids, start).await.into_iter().collect::<Result<_, _>>()?;
    queues.iter().for_each(|queue| queue.read_only_committed());
    // A request that waits returns no records, so a permission that is withdrawn meanwhile does not matter.
    let deadline = ShareFetch::deadline(if request.max_records > 0 { 0 } else { request.max_wait_ms });
    peek(&queues, request, deadline).await?.ok_or_else(ShareError::default)
}

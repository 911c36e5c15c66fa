//! AcquireDead, one of Tidemark's own requests: locks the dead records of a share group that it names.

use tidemark_wire::{
    queue::ENTRIES_MAX, queue_admin::AcquireDeadRequest, queue_links::AcquireRecordsRequest, shape::Shape,
};

use super::{acquire_records::reply, receive_records::lock_ms};
use crate::{
    api::{
        HandlerAction, RequestContext,
        share::{self, PartitionResults, ShareError, ShareFetch},
    },
    queue::{Demand, Holder},
    quota::QuotaKind,
};

pub(in crate::api) static REQUEST: Shape = AcquireDeadRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: AcquireDeadRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move { reply(&context, acquire(&context, request.acquire).await) })
}

async fn acquire(
    context: &RequestContext,
    AcquireRecordsRequest { receive, offsets }: AcquireRecordsRequest,
) -> Result<(PartitionResults, i32), ShareError> {
    share::authorize_for_links(context, &receive.group_id)?;
    let (&[partition], true) = (&receive.topic.partitions[..], offsets.len() <= ENTRIES_MAX && offsets.is_sorted())
    else {
        return Err(ShareError::invalid("a request can name 10,000 ascending offsets of one partition"));
    };
    let id = (receive.topic.topic_id, partition);
    let queue = share::open_one(context, &receive.group_id, id).await?;
    let lock_ms = lock_ms(context, &receive.group_id, receive.lock_ms)?;
    let bytes = ShareFetch::bytes_max(context, receive.max_bytes);
    let demand = Demand::exact(Holder::Token(receive.token), lock_ms, receive.max_records.into(), bytes);
    let mut results = PartitionResults::default();
    if context.throttle_ms(QuotaKind::Fetch) == 0 {
        results.entry(id).acquired = queue.acquire_dead(&Demand { only: offsets, ..demand }).await?;
    }
    Ok((results, lock_ms))
}

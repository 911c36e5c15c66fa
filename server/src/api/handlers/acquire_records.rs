//! AcquireRecords, one of Tidemark's own requests: acquires committed records of a share group, which it can name.

use bytes::Bytes;
use tidemark_wire::{queue::ENTRIES_MAX, queue_links::AcquireRecordsRequest, shape::Shape};

use super::receive_records::receive;
use crate::api::{
    HandlerAction, Part, Reply, RequestContext,
    share::{self, PartitionResults, ShareError},
};

pub(in crate::api) static REQUEST: Shape = AcquireRecordsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: AcquireRecordsRequest) -> HandlerAction {
    let (context, AcquireRecordsRequest { receive: asked, offsets }) = (context.clone(), request);
    HandlerAction::now_or_exclusive(async move {
        let received = async {
            share::authorize_for_links(&context, &asked.group_id)?;
            let is_valid = offsets.len() <= ENTRIES_MAX && offsets.is_sorted() && asked.topic.partitions.len() == 1;
            if !(offsets.is_empty() || (is_valid && asked.max_wait_ms == 0)) {
                return Err(ShareError::invalid(
                    "a request can name 10,000 ascending offsets of one partition, without a wait",
                ));
            }
            receive(&context, asked, Some(offsets)).await
        };
        reply(&context, received.await)
    })
}

/// Encodes the response around that of ReceiveRecords, which has no tagged fields.
pub(super) fn reply(
    context: &RequestContext,
    received: Result<(PartitionResults, i32), ShareError>,
) -> Result<Reply, String> {
    let mut reply = PartitionResults::fetched(context, received)?;
    reply.parts.push(Part::Bytes(Bytes::from_static(&[0])));
    Ok(reply)
}

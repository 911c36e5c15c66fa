//! ReceiveRecords, one of Tidemark's own requests: acquires records of a share group without a session.

use std::collections::HashSet;

use tidemark_wire::{
    queue::{FROM_DEFAULT, LOCKS_MS, ReceiveRecordsRequest},
    shape::Shape,
};

use crate::{
    api::{
        HandlerAction, RequestContext,
        share::{self, PartitionResults, ShareError, ShareFetch},
    },
    metadata::Operation,
    metadata::topic_config::ShareStart,
    partition::OffsetSpec,
    queue::{Demand, Holder},
};

pub(in crate::api) static REQUEST: Shape = ReceiveRecordsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ReceiveRecordsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        PartitionResults::fetched(&context, receive(&context, request, None).await)
    })
}

/// `named` has the offsets of an AcquireRecords request.
pub(super) async fn receive(
    context: &RequestContext,
    request: ReceiveRecordsRequest,
    named: Option<Vec<i64>>,
) -> Result<(PartitionResults, i32), ShareError> {
    let group_id = &request.group_id;
    share::authorize(context, Operation::Read, group_id)?;
    let lock_ms = lock_ms(context, group_id, request.lock_ms)?;
    let start = match request.from {
        FROM_DEFAULT => share::start_of(context, group_id, ShareStart::Earliest),
        timestamp => {
            OffsetSpec::from_timestamp(timestamp).ok_or_else(|| ShareError::invalid("the start is not a time"))?
        }
    };
    let demand = Demand::exact(
        Holder::Token(request.token),
        lock_ms,
        request.max_records.into(),
        ShareFetch::bytes_max(context, request.max_bytes),
    );
    let demand = Demand { needs_committed: named.is_some(), only: named.unwrap_or_default(), ..demand };
    let (mut ids, mut seen, mut results) = (share::ids(&[request.topic]), HashSet::new(), PartitionResults::default());
    ids.retain(|id| seen.insert(*id));
    let deadline = ShareFetch::deadline(request.max_wait_ms);
    ShareFetch { context, group_id, session: None, start, demand, min_bytes: 0, deadline }
        .run(&ids, &mut results)
        .await;
    Ok((results, lock_ms))
}

/// Returns the lock duration that a request has chosen, or the group's for -1.
pub(super) fn lock_ms(context: &RequestContext, group_id: &str, chosen_ms: i32) -> Result<i32, ShareError> {
    match chosen_ms {
        -1 => Ok(context.broker.groups.share_settings(group_id).numbers.lock_ms),
        _ if LOCKS_MS.contains(&chosen_ms) => Ok(chosen_ms),
        _ => Err(ShareError::invalid("a lock must last from 1 second to 12 hours")),
    }
}

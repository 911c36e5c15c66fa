//! ShareFetch (KIP-932): applies acknowledgements, and acquires records once they are committed.

use std::collections::HashSet;

use kafka_protocol::ResponseError;
use tidemark_wire::{
    shape::Shape,
    share::{CLOSES, OPENS, RECORD_LIMIT, ShareFetchRequest},
};
use tokio::time::sleep_until;

use super::fetch::UNKNOWN_HELD_MAX;
use crate::{
    api::{
        HandlerAction, RequestContext,
        share::{self, PartitionResults, ShareError, ShareFetch},
    },
    group::PartitionId,
    metadata::topic_config::ShareStart,
    queue::{Demand, Session},
};

pub(in crate::api) static REQUEST: Shape = ShareFetchRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ShareFetchRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move { PartitionResults::fetched(&context, fetch(&context, request).await) })
}

async fn fetch(
    context: &RequestContext,
    mut request: ShareFetchRequest,
) -> Result<(PartitionResults, i32), ShareError> {
    let (deadline, epoch) = (ShareFetch::deadline(request.max_wait_ms), request.session_epoch);
    let session = share::session(context, (request.group_id.take(), request.member_id.take()), epoch, check(&request));
    if session.as_ref().is_err_and(|error| error.is(ResponseError::ShareSessionLimitReached)) {
        // Clients retry at once.
        sleep_until(deadline).await;
    }
    let session = &*session?;
    let group_id = session.group_id();
    let lock_ms = context.broker.groups.share_settings(group_id).numbers.lock_ms;
    let (ids, added) = update(context, session, &request)?;
    let mut results = share::acknowledge(context, session, &request.topics, epoch, request.is_renewal).await;
    if epoch == CLOSES || request.is_renewal {
        return Ok((results, lock_ms));
    }
    for id in added {
        results.entry(id);
    }
    if request.max_records > 0 {
        let demand = Demand {
            is_exact: request.acquire_mode == RECORD_LIMIT,
            range_len: if request.acquire_mode == RECORD_LIMIT { i64::MAX } else { request.batch_size.into() },
            ..Demand::exact(
                session.holder.clone(),
                lock_ms,
                request.max_records.into(),
                ShareFetch::bytes_max(context, request.max_bytes),
            )
        };
        let start = share::start_of(context, group_id, ShareStart::Latest);
        ShareFetch { context, group_id, session: Some(session), start, demand, min_bytes: request.min_bytes, deadline }
            .run(&ids, &mut results)
            .await;
    }
    // Java's consumer fails on a coordinator's error in a fetch, and repeats the fetch after this one.
    for result in results.all.iter_mut().filter(|result| result.error.is(ResponseError::CoordinatorNotAvailable)) {
        result.error.error_code = ResponseError::NotLeaderOrFollower.code();
    }
    Ok((results, lock_ms))
}

fn check(request: &ShareFetchRequest) -> Result<(), ShareError> {
    let acknowledges = request.topics.iter().flat_map(|topic| &topic.partitions).any(|one| !one.ranges.is_empty());
    let limits = [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records];
    Err(ShareError::invalid(match () {
        () if request.is_renewal && limits != [0; 4] => {
            "a fetch that renews locks must have 0 as its wait and its limits"
        }
        () if request.session_epoch == OPENS && acknowledges => {
            "a fetch that opens a session cannot acknowledge records"
        }
        () if !(0..=RECORD_LIMIT).contains(&request.acquire_mode) => "the acquire mode must be 0 or 1",
        () => return Ok(()),
    }))
}

/// Applies the request to the session's partitions. Returns them all, and the new ones. Each fetch begins with another.
fn update(
    context: &RequestContext,
    session: &Session,
    request: &ShareFetchRequest,
) -> Result<(Vec<PartitionId>, Vec<PartitionId>), ShareError> {
    let mut partitions = session.partitions.lock();
    let mut seen: HashSet<PartitionId> = share::ids(&request.forgotten).into_iter().collect();
    partitions.retain(|id| seen.insert(*id));
    let named =
        request.topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one.partition)));
    let added: Vec<_> = named.filter(|id| seen.insert(*id)).collect();
    let image = context.broker.controller.image();
    let is_unknown = |id: &&PartitionId| image.topic_by_id(id.0).and_then(|topic| topic.partition(id.1)).is_none();
    if !added.is_empty() && partitions.iter().chain(&added).filter(is_unknown).count() > UNKNOWN_HELD_MAX {
        return Err(ShareError::invalid(&format!("a session may have at most {UNKNOWN_HELD_MAX} unknown partitions")));
    }
    partitions.extend(&added);
    let ids = partitions.clone();
    partitions.rotate_left(ids.len().min(1));
    Ok((ids, added))
}

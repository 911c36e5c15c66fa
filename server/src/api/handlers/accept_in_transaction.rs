//! AcceptInTransaction, a request between brokers: accepts acquired records of a share group if a transaction commits.

use tidemark_wire::{
    queue::ENTRIES_MAX,
    queue_links::{AcceptInTransactionRequest, AcceptInTransactionResponse, QueueTransaction},
    shape::Shape,
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = AcceptInTransactionRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: AcceptInTransactionRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let ShareError { error_code, error_message } = accept(&context, request).await.err().unwrap_or_default();
        Reply::encode(&AcceptInTransactionResponse { error_code, error_message }, context.version)
    })
}

async fn accept(context: &RequestContext, request: AcceptInTransactionRequest) -> Result<(), ShareError> {
    let (QueueTransaction { group_id, topic_id, partition, .. }, locks) = (&request.transaction, &request.locks);
    context.authorize_cluster(Operation::ClusterAction)?;
    share::authorize_for_links(context, group_id)?;
    if !(1..=ENTRIES_MAX).contains(&locks.len()) || !locks.is_sorted_by_key(|lock| lock.offset) {
        return Err(ShareError::invalid("the request must have from 1 to 10,000 ascending offsets"));
    }
    Ok(share::open_one(context, group_id, (*topic_id, *partition)).await?.accept_in(request).await?)
}

//! UpdateQueueTransaction, a request between brokers: a partition's leader writes accepted offsets into a transaction, or
//! asks for its result.

use std::sync::Arc;

use tidemark_wire::{
    queue_links::{QueueTransaction, UpdateQueueTransactionRequest, UpdateQueueTransactionResponse},
    shape::Shape,
    stored_queue::NUMBER_MAX,
};

use super::txn_offset_commit::{ABORTABLE_SINCE, ADDING_SINCE, verified};
use crate::{
    api::{
        BrokerServices, HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
        txn_partitions::{TxnProtocol, Writer},
    },
    group::OffsetsTransaction,
    metadata::Operation,
    txn::ProducerIdentity,
};

pub(in crate::api) static REQUEST: Shape = UpdateQueueTransactionRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: UpdateQueueTransactionRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let updated = async {
            context.authorize_cluster(Operation::ClusterAction)?;
            share::authorize_for_links(&context, &request.transaction.group_id)?;
            update(&context.broker, &request).await
        };
        let (error_code, is_committed) =
            updated.await.map_or_else(|error| (error.error_code, false), |result| (0, result));
        Reply::encode(&UpdateQueueTransactionResponse { error_code, is_committed }, context.version)
    })
}

pub(in crate::api) async fn update(
    broker: &Arc<BrokerServices>,
    request: &UpdateQueueTransactionRequest,
) -> Result<bool, ShareError> {
    if request.offsets.is_empty() {
        return Ok(broker.groups.await_accepted(request).await?);
    } else if !request.offsets.is_sorted() || !request.offsets.iter().all(|offset| (0..NUMBER_MAX).contains(offset)) {
        return Err(ShareError::invalid("the offsets must ascend"));
    }
    let QueueTransaction { transactional_id, producer_id, producer_epoch, group_id, .. } = request.transaction.clone();
    let writer = Writer {
        transactional_id,
        producer: ProducerIdentity { id: producer_id, epoch: producer_epoch },
        protocol: TxnProtocol::of(ABORTABLE_SINCE, ABORTABLE_SINCE, ADDING_SINCE),
    };
    let verified = verified(broker, &writer, &group_id, ABORTABLE_SINCE).await;
    let verified = verified.map_err(|error_code| ShareError { error_code, error_message: None })?;
    broker.groups.write_accepted(request, OffsetsTransaction { producer_id, producer_epoch, verified }).await?;
    Ok(false)
}

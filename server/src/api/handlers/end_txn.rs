//! EndTxn (KIP-98, KIP-890): commits or aborts a transaction. `txn` then writes the markers.

use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, fenced_since},
        reply::{HandlerAction, Reply},
    },
    metadata::Operation,
    txn::{EndTransaction, ProducerIdentity, TransactionVersion},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field("transactional_id", Kind::String),
        field("producer_id", Kind::Int64),
        field("producer_epoch", Kind::Int16),
        field("committed", Kind::Bool),
    ],
};

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;
/// The first version in which the producer gets a new epoch after each transaction.
const BUMPED_SINCE: i16 = 5;

pub(in crate::api) fn handle(context: &RequestContext, request: EndTxnRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_transaction(Operation::Write, &request.transactional_id) {
        let response = EndTxnResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let (version, transactions) = (context.version, context.broker.transactions.clone());
    let ended = EndTransaction {
        transactional_id: request.transactional_id.to_string(),
        producer: ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch },
        commit: request.committed,
        version: if version < BUMPED_SINCE { TransactionVersion::CLASSIC } else { TransactionVersion::EPOCH_BUMP },
    };
    HandlerAction::Exclusive(Box::pin(async move {
        let response = EndTxnResponse::default();
        let response = match transactions.end_transaction(&ended).await {
            Ok(next) if version >= BUMPED_SINCE => {
                response.with_producer_id(ProducerId(next.id)).with_producer_epoch(next.epoch)
            }
            Ok(_) => response,
            Err(error) => response.with_error_code(fenced_since(FENCED_SINCE, version, error.response_error()).code()),
        };
        Reply::encode(&response, version)
    }))
}

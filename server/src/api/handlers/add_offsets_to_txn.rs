//! AddOffsetsToTxn (KIP-98): adds a consumer group's offsets partition to a transaction. `txn_offset_commit` then
//! writes the offsets.

use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, fenced_since},
        reply::{HandlerAction, Reply},
        txn_partitions::offsets_partition,
    },
    metadata::Operation,
    txn::{AddPartitions, ProducerIdentity, TransactionVersion},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 3,
    fields: &[
        field("transactional_id", Kind::String),
        field("producer_id", Kind::Int64),
        field("producer_epoch", Kind::Int16),
        field("group_id", Kind::String),
    ],
};

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 2;

pub(in crate::api) fn handle(context: &RequestContext, request: AddOffsetsToTxnRequest) -> HandlerAction {
    let authorized = context.authorize_transaction(Operation::Write, &request.transactional_id);
    if let Err(denial) = authorized.and_then(|()| context.authorize_group(Operation::Read, &request.group_id)) {
        let response = AddOffsetsToTxnResponse::default().with_error_code(denial.code());
        return HandlerAction::ready(&response, context.version);
    }
    let (version, transactions) = (context.version, context.broker.transactions.clone());
    let added = AddPartitions {
        transactional_id: request.transactional_id.to_string(),
        producer: ProducerIdentity { id: request.producer_id.0, epoch: request.producer_epoch },
        partitions: offsets_partition(&context.broker, &request.group_id),
        version: TransactionVersion::CLASSIC,
    };
    HandlerAction::Exclusive(Box::pin(async move {
        let code = match transactions.add_partitions(&added).await {
            Ok(()) => NONE,
            Err(error) => fenced_since(FENCED_SINCE, version, error.response_error()).code(),
        };
        Reply::encode(&AddOffsetsToTxnResponse::default().with_error_code(code), version)
    }))
}

//! InitProducerId (KIP-98, KIP-360): returns a producer id and epoch to an idempotent or transactional producer. `txn`
//! tracks transactional ids.

use kafka_protocol::{
    error::ResponseError,
    messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE, fenced_since},
        reply::HandlerAction,
    },
    controller::{ControllerError, ProposeError},
    metadata::Operation,
    txn::{InitProducerId, ProducerIdentity},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[
        field("transactional_id", Kind::String).nullable_since(0),
        field("transaction_timeout_ms", Kind::Int32),
        field("producer_id", Kind::Int64).since(3),
        field("producer_epoch", Kind::Int16).since(3),
    ],
};

const NO_PRODUCER_ID: i64 = -1;
const NO_EPOCH: i16 = -1;

/// The first version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 4;

pub(in crate::api) fn handle(context: &RequestContext, request: InitProducerIdRequest) -> HandlerAction {
    let authorized = match &request.transactional_id {
        Some(id) => context.authorize_transaction(Operation::Write, id),
        None if context.may_write_any_topic() => Ok(()),
        None => context.authorize_cluster(Operation::IdempotentWrite),
    };
    if let Err(denial) = authorized {
        return HandlerAction::ready(&refused(denial), context.version);
    }
    let version = context.version;
    let former = match (request.producer_id.0, request.producer_epoch) {
        (NO_PRODUCER_ID, NO_EPOCH) => None,
        (NO_PRODUCER_ID, _) | (_, NO_EPOCH) => {
            return HandlerAction::ready(&refused(ResponseError::InvalidRequest), version);
        }
        (id, epoch) => Some(ProducerIdentity { id, epoch }),
    };
    let broker = context.broker.clone();
    // Without a transactional id, Kafka allocates a new producer id and ignores the other fields.
    let Some(transactional_id) = request.transactional_id else {
        // Each partition remembers each producer. Clients retry after this error, and the broker's own must go on.
        if former.is_none() && context.connection.listener.is_some() && tidemark_system::memory::is_exhausted() {
            return HandlerAction::ready(&refused(ResponseError::CoordinatorLoadInProgress), version);
        }
        let allocated = HandlerAction::decided(version, async move {
            match broker.controller.allocate_producer_id().await {
                Ok(id) => initialised(ProducerIdentity { id, epoch: 0 }),
                // Kafka returns this retriable error when no controller can allocate a block of ids.
                Err(ControllerError::Propose(ProposeError::NotController { .. })) => {
                    refused(ResponseError::CoordinatorLoadInProgress)
                }
                Err(error) => refused(error.response_error()),
            }
        });
        return context.then_send_away(allocated);
    };
    let (transactional_id, timeout_ms) = (transactional_id.to_string(), request.transaction_timeout_ms);
    let request = InitProducerId { transactional_id, timeout_ms, former };
    HandlerAction::decided(version, async move {
        let initialised_as = broker.transactions.init_producer_id(&request).await;
        initialised_as
            .map_or_else(|error| refused(fenced_since(FENCED_SINCE, version, error.response_error())), initialised)
    })
}

fn initialised(producer: ProducerIdentity) -> InitProducerIdResponse {
    InitProducerIdResponse::default()
        .with_error_code(NONE)
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
}

fn refused(error: ResponseError) -> InitProducerIdResponse {
    InitProducerIdResponse::default()
        .with_error_code(error.code())
        .with_producer_id(ProducerId(NO_PRODUCER_ID))
        .with_producer_epoch(NO_EPOCH)
}

//! ListTransactions (KIP-664): lists the transactional ids that this broker coordinates, optionally filtered by
//! duration (KIP-994) or by a pattern (KIP-1152).

use kafka_protocol::{
    error::ResponseError,
    messages::{
        ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId,
        list_transactions_response::TransactionState,
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{context::RequestContext, error_code::ErrorCode, reply::HandlerAction},
    group::name_pattern,
    metadata::{Operation, ResourceType},
    txn::{self, TransactionFilter},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("state_filters", Kind::List(&Kind::String)),
        field("producer_id_filters", Kind::List(&Kind::Int64)),
        field("duration_filter", Kind::Int64).since(1),
        field("transactional_id_pattern", Kind::String).since(2).nullable_since(2),
    ],
};

pub(in crate::api) fn handle(context: &RequestContext, request: ListTransactionsRequest) -> HandlerAction {
    HandlerAction::ready(&listed(context, request), context.version)
}

fn listed(context: &RequestContext, request: ListTransactionsRequest) -> ListTransactionsResponse {
    let response = ListTransactionsResponse::default();
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(name_pattern).transpose() else {
        return response.with_error_code(ResponseError::InvalidRegularExpression.code());
    };
    let filter = TransactionFilter {
        states: request.state_filters.iter().map(ToString::to_string).collect(),
        producer_ids: request.producer_id_filters.iter().map(|id| id.0).collect(),
        longer_than_ms: Some(request.duration_filter).filter(|ms| *ms >= 0),
    };
    let transactions = match context.broker.transactions.list(&filter) {
        Ok(transactions) => transactions,
        Err(error) => return response.with_error_code(error.error_code()),
    };
    let is_wanted = |id: &str| {
        pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
            && context.may(Operation::Describe, ResourceType::TransactionalId, id)
    };
    let states = transactions.into_iter().filter(|listed| is_wanted(&listed.transactional_id)).map(|listed| {
        TransactionState::default()
            .with_transactional_id(TransactionalId(StrBytes::from(listed.transactional_id)))
            .with_producer_id(ProducerId(listed.producer_id))
            .with_transaction_state(StrBytes::from_static_str(listed.state.name()))
    });
    let unknown = request.state_filters.into_iter().filter(|name| !txn::TransactionState::is_name(name));
    response.with_unknown_state_filters(unknown.collect()).with_transaction_states(states.collect())
}

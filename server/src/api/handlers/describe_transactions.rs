//! DescribeTransactions (KIP-664): reports the state of transactional ids that this broker coordinates.

use kafka_protocol::{
    messages::{
        DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TopicName, TransactionalId,
        describe_transactions_response::{TopicData, TransactionState},
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{context::RequestContext, error_code::ErrorCode, reply::HandlerAction},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: 0, fields: &[field("transactional_ids", Kind::List(&Kind::String))] };

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeTransactionsRequest) -> HandlerAction {
    let states = request.transactional_ids.into_iter().map(|id| described(context, id)).collect();
    HandlerAction::ready(&DescribeTransactionsResponse::default().with_transaction_states(states), context.version)
}

fn described(context: &RequestContext, id: TransactionalId) -> TransactionState {
    if let Err(denial) = context.authorize_transaction(Operation::Describe, &id) {
        return TransactionState::default().with_transactional_id(id).with_error_code(denial.code());
    }
    let described = context.broker.transactions.describe(&id);
    let response = TransactionState::default().with_transactional_id(id);
    let found = match described {
        Ok(found) => found,
        Err(error) => return response.with_error_code(error.error_code()),
    };
    let visible = found.partitions.into_iter().filter(|(topic, _)| context.may_describe_topic(topic));
    let topics = visible.map(|(topic, partitions)| {
        TopicData::default()
            .with_topic(TopicName(StrBytes::from(topic)))
            .with_partitions(partitions.into_iter().collect())
    });
    response
        .with_transaction_state(StrBytes::from_static_str(found.state.name()))
        .with_transaction_timeout_ms(found.timeout_ms)
        .with_transaction_start_time_ms(found.start_ms)
        .with_producer_id(ProducerId(found.producer.id))
        .with_producer_epoch(found.producer.epoch)
        .with_topics(topics.collect())
}

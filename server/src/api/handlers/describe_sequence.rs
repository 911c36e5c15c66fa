//! DescribeSequence, one of Tidemark's own requests: returns the last numbered record of an HTTP producer.

use tidemark_record::dedup::Sequence;
use tidemark_wire::{
    append::{DescribeSequenceRequest, DescribeSequenceResponse},
    shape::Shape,
};

use crate::api::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
    writable_partition::{self, Rejection},
};

pub(in crate::api) static REQUEST: Shape = DescribeSequenceRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeSequenceRequest) -> HandlerAction {
    let DescribeSequenceRequest { topic, partition, producer } = request;
    let (partition, version) = (writable_partition::find(context, &topic, partition), context.version);
    HandlerAction::Exclusive(Box::pin(async move {
        let deduplicator = async { writable_partition::deduplicator(partition?, false).await }.await;
        let unknown = DescribeSequenceResponse { epoch: -1, ..Default::default() };
        let response = match deduplicator.map(|deduplicator| deduplicator.last_sequence(producer.as_u128())) {
            Ok(Some(Sequence { epoch, number, resume_at })) => {
                DescribeSequenceResponse { epoch, number, resume_at, ..unknown }
            }
            Ok(None) => unknown,
            Err(Rejection { error_code, error_message }) => {
                DescribeSequenceResponse { error_code, error_message, ..unknown }
            }
        };
        Reply::encode(&response, version)
    }))
}

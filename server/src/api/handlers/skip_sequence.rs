//! SkipSequence, one of Tidemark's own requests: notes the numbers that an HTTP producer has used for invalid records.

use tidemark_wire::{
    retries::{SkipSequenceRequest, SkipSequenceResponse},
    shape::Shape,
};

use crate::api::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
    writable_partition::{self, Rejection},
};

pub(in crate::api) static REQUEST: Shape = SkipSequenceRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: SkipSequenceRequest) -> HandlerAction {
    let SkipSequenceRequest { topic, partition, producer, epoch, next } = request;
    let (partition, version) = (writable_partition::find(context, &topic, partition), context.version);
    HandlerAction::Exclusive(Box::pin(async move {
        let deduplicator = async { writable_partition::deduplicator(partition?, false).await }.await;
        let response = match deduplicator.map(|deduplicator| deduplicator.skip(producer.as_u128(), epoch, next)) {
            Ok(()) => SkipSequenceResponse::default(),
            Err(Rejection { error_code, error_message }) => SkipSequenceResponse { error_code, error_message },
        };
        Reply::encode(&response, version)
    }))
}

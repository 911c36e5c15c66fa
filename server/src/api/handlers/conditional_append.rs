//! ConditionalAppend, one of Tidemark's own requests: appends a batch if the partition ends at the expected offset.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    append::{ConditionalAppendRequest, ConditionalAppendResponse},
    shape::Shape,
};
use tokio::time::timeout;

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
        writable_partition::{self, COMMIT_TIMEOUT, Rejection},
    },
    partition::AppendError,
};

pub(in crate::api) static REQUEST: Shape = ConditionalAppendRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ConditionalAppendRequest) -> HandlerAction {
    let ConditionalAppendRequest { topic, partition, expected_end, records } = request;
    let version = context.version;
    let partition = writable_partition::find(context, &topic, partition).map_err(rejected);
    let append =
        match partition.and_then(|partition| partition.append_if_ends_at(expected_end, &records).map_err(failed)) {
            Ok(append) => append,
            Err(response) => return HandlerAction::ready(&response, version),
        };
    HandlerAction::Pipelined(Box::pin(async move {
        let response = match timeout(COMMIT_TIMEOUT, append.done()).await {
            Ok(Ok(appended)) => {
                ConditionalAppendResponse { end_offset: appended.last_offset + 1, ..Default::default() }
            }
            Ok(Err(error @ AppendError::UnexpectedEnd { .. })) => failed(error),
            // The batch may be in the log. A retry would mistake it for another client's.
            Ok(Err(_)) | Err(_) => rejected(ResponseError::RequestTimedOut.into()),
        };
        Reply::encode(&response, version)
    }))
}

fn failed(error: AppendError) -> ConditionalAppendResponse {
    match error {
        AppendError::UnexpectedEnd { log_end_offset: end_offset, .. } => {
            ConditionalAppendResponse { end_offset, ..rejected(ResponseError::OffsetOutOfRange.into()) }
        }
        error => rejected(error.into()),
    }
}

fn rejected(Rejection { error_code, error_message }: Rejection) -> ConditionalAppendResponse {
    ConditionalAppendResponse { error_code, error_message, end_offset: -1, throttle_time_ms: 0 }
}

//! IdempotentAppend, one of Tidemark's own requests: appends the records that the partition does not have yet.
//! `partition::dedup` makes the decision.

use futures_util::FutureExt;
use kafka_protocol::error::ResponseError;
use tidemark_record::{
    BatchHeader,
    dedup::{Gaps, Verdict},
};
use tidemark_wire::{
    append::{IdempotentAppendRequest, IdempotentAppendResponse, RECORDS_MAX},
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

pub(in crate::api) static REQUEST: Shape = IdempotentAppendRequest::SHAPE;

/// Appends at once if the table is loaded and knows enough, and the partition has capacity. Otherwise the connection
/// waits.
pub(in crate::api) fn handle(context: &RequestContext, request: IdempotentAppendRequest) -> HandlerAction {
    let version = context.version;
    let partition = match writable_partition::find(context, &request.topic, request.partition) {
        Ok(partition) => partition,
        Err(rejection) => return HandlerAction::ready(&rejected(rejection), version),
    };
    let count = BatchHeader::parse(&request.records).map_or(0, |header| header.records_count.max(0) as usize);
    if count > RECORDS_MAX {
        return HandlerAction::ready(&rejected(ResponseError::RecordListTooLarge.into()), version);
    }
    context.broker.partitions.note_stamps(count);
    let gaps = if request.allow_gaps == 0 { Gaps::Reject } else { Gaps::Allow };
    let mut appended = Box::pin(async move {
        timeout(COMMIT_TIMEOUT, partition.wait_for_capacity_for(request.records.len()))
            .await
            .map_err(|_| ResponseError::RequestTimedOut)?;
        Ok(writable_partition::deduplicator(partition, request.allow_gaps == tidemark_wire::append::ONLY_FENCES)
            .await?
            .append(request.records, gaps)
            .await?)
    });
    match appended.as_mut().now_or_never() {
        Some(appended) => respond(appended, version),
        None => HandlerAction::Exclusive(Box::pin(async move { respond(appended.await, version).reply().await })),
    }
}

fn respond(
    appended: Result<impl Future<Output = Result<Vec<Verdict>, AppendError>> + Send + 'static, Rejection>,
    version: i16,
) -> HandlerAction {
    let committed = match appended {
        Ok(committed) => committed,
        Err(rejection) => return HandlerAction::ready(&rejected(rejection), version),
    };
    HandlerAction::Pipelined(Box::pin(async move {
        let response = match timeout(COMMIT_TIMEOUT, committed).await {
            Ok(Ok(verdicts)) => IdempotentAppendResponse {
                verdicts: verdicts.into_iter().map(Into::into).collect(),
                ..Default::default()
            },
            Ok(Err(error)) => rejected(error.into()),
            Err(_) => rejected(ResponseError::RequestTimedOut.into()),
        };
        Reply::encode(&response, version)
    }))
}

fn rejected(Rejection { error_code, error_message }: Rejection) -> IdempotentAppendResponse {
    IdempotentAppendResponse { error_code, error_message, ..Default::default() }
}

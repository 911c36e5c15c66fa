//! DigestBatches, a Tidemark request: the SHA-256 digest of the batches in a range of offsets. `mirror verify` compares
//! two clusters with it, without transferring their records.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    batch_digest::{BatchDigester, THINNED_END},
    mirror::{DigestBatchesRequest, DigestBatchesResponse},
    shape::Shape,
};

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        partition_lookup::partition_of,
        reply::{HandlerAction, Reply},
    },
    metadata::Operation,
    partition::Partition,
};

pub(in crate::api) static REQUEST: Shape = DigestBatchesRequest::SHAPE;

/// The handler yields to other tasks after each read of this size.
const READ_BYTES: usize = 256 << 10;

/// Responds when the range is digested, or the part of it that one request may read.
pub(in crate::api) fn handle(context: &RequestContext, request: DigestBatchesRequest) -> HandlerAction {
    let image = context.broker.controller.image();
    let partition = context
        .authorize_topic(Operation::Read, &request.topic)
        .and_then(|()| partition_of(&context.broker, image.topic(&request.topic), request.partition));
    let version = context.version;
    HandlerAction::Exclusive(Box::pin(async move {
        let digested = async { digest(&*partition?, &request).await }.await;
        let failed = |error: ResponseError| DigestBatchesResponse { error_code: error.code(), ..Default::default() };
        Reply::encode(&digested.unwrap_or_else(failed), version)
    }))
}

async fn digest(partition: &Partition, request: &DigestBatchesRequest) -> Result<DigestBatchesResponse, ResponseError> {
    if !partition.role().leads() {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    if request.next_offset > partition.high_watermark() {
        return Err(ResponseError::OffsetOutOfRange);
    }
    let mut offsets = request.first_offset..request.next_offset;
    if offsets == THINNED_END {
        offsets = partition.thinned_end().map_or(offsets, |end| end..end);
    }
    let mut digester = BatchDigester::new(offsets).shifted(request.shift);
    while let Some(offset) = digester.next_read() {
        match partition.read_batches(offset, READ_BYTES, -1).await {
            Ok(batches) => digester.update(&batches),
            Err(_) if partition.end_of_damage(offset).await.is_some() => digester.stop_at_damage(),
            Err(error) => return Err(error.response_error()),
        }
        tokio::task::yield_now().await;
    }
    Ok(digester.finish())
}

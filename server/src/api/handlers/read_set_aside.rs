//! ReadSetAside, a Tidemark request: returns batches that this broker has set aside.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    shape::Shape,
    undo::{ReadSetAsideRequest, ReadSetAsideResponse},
};

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
        resource::ResourceError,
    },
    metadata::Operation,
    set_aside::Unreadable,
};

pub(in crate::api) static REQUEST: Shape = ReadSetAsideRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ReadSetAsideRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let response = read(&context, &request).await.unwrap_or_else(|error| ReadSetAsideResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        });
        Reply::encode(&response, context.version)
    }))
}

async fn read(context: &RequestContext, request: &ReadSetAsideRequest) -> Result<ReadSetAsideResponse, ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    context.broker.partitions.read_set_aside(request).await.or_else(|error| match error {
        Unreadable::ForNow(cause) => Err(ResourceError::new(ResponseError::KafkaStorageError, cause)),
        Unreadable::UpTo(next_offset, cause) => Ok(ReadSetAsideResponse {
            error_code: ResponseError::CorruptMessage.code(),
            error_message: Some(cause),
            next_offset,
            ..Default::default()
        }),
    })
}

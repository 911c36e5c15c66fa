//! LoadTable, a Tidemark request: returns what the catalogue of Iceberg tables serves.

use kafka_protocol::ResponseError;
use tidemark_messages::table::{LoadTableRequest, LoadTableResponse};
use tidemark_wire::shape::Shape;

use crate::api::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
    resource::ResourceError,
};

pub(in crate::api) static REQUEST: Shape = LoadTableRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: LoadTableRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let response = load(&context, request.name.as_deref()).await.unwrap_or_else(|error| LoadTableResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        });
        Reply::encode(&response, context.version)
    }))
}

/// Some readers change the case of a name.
async fn load(context: &RequestContext, name: Option<&str>) -> Result<LoadTableResponse, ResourceError> {
    let image = context.broker.controller.image();
    let named = image.tables().iter().filter(|(own, _)| name.is_none_or(|name| own.eq_ignore_ascii_case(name)));
    let readable: Vec<_> = named.filter(|(_, table)| context.may_read_table(&image, table)).collect();
    let names = readable.iter().map(|(name, _)| (*name).clone()).collect();
    let Some((_, table)) = readable.first().filter(|_| name.is_some()) else {
        return Ok(LoadTableResponse { names, ..Default::default() });
    };
    let loaded = context.table_host()?.load(table).await;
    let loaded = loaded.map_err(|cause| ResourceError::new(ResponseError::KafkaStorageError, cause))?;
    let may_read = loaded.topics.iter().all(|topic| context.may_read_topic(topic));
    Ok(if may_read { LoadTableResponse { names, ..loaded.response } } else { LoadTableResponse::default() })
}

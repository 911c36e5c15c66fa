//! NoteDamage, a Tidemark request: stores that a slice is damaged, or no longer is. The controller handles it.

use kafka_protocol::ResponseError;
use tidemark_messages::store_upkeep::{NoteDamageRequest, NoteDamageResponse};
use tidemark_wire::shape::Shape;

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    metadata::{DamagedSlice, Image, Operation},
};

pub(in crate::api) static REQUEST: Shape = NoteDamageRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: NoteDamageRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        note(&context, &request)
            .await
            .unwrap_or_else(|error| NoteDamageResponse { error_code: error.code, error_message: Some(error.message) })
    })
}

async fn note(context: &RequestContext, request: &NoteDamageRequest) -> Result<NoteDamageResponse, ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    let damaged = DamagedSlice::decode(&request.damage).ok_or(ResponseError::InvalidRequest)?;
    let plan = |image: &Image| Vec::from_iter(damaged.into_record(image, request.has_ended));
    context.broker.controller.commit_planned(plan).await?;
    Ok(NoteDamageResponse::default())
}

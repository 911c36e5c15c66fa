//! SurveyStore, a Tidemark request: lists or deletes the objects that the cluster does not know, or repairs slices.

use kafka_protocol::ResponseError;
use tidemark_messages::store_upkeep::{DELETE, REPAIR, SurveyStoreRequest, SurveyStoreResponse};
use tidemark_wire::shape::Shape;

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
        resource::ResourceError,
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = SurveyStoreRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: SurveyStoreRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let response = survey(&context, &request).await.unwrap_or_else(|error| SurveyStoreResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        });
        Reply::encode(&response, context.version)
    }))
}

async fn survey(context: &RequestContext, request: &SurveyStoreRequest) -> Result<SurveyStoreResponse, ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    let Some(tiering) = &context.broker.tiering else { return Ok(SurveyStoreResponse::default()) };
    let deletes = request.action == DELETE;
    let surveyed = if request.action == REPAIR { tiering.repair_all().await } else { tiering.survey(deletes).await };
    let response = surveyed.map_err(|error| ResourceError::new(ResponseError::PolicyViolation, error.to_string()))?;
    for deleted in response.unknown.iter().filter(|_| deletes) {
        context.audit("unknown objects deleted", &deleted.folder);
    }
    Ok(response)
}

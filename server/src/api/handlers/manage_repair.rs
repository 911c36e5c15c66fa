//! ManageRepair, a Tidemark request: shows or switches the automatic repair. The controller handles it.

use tidemark_messages::repair::{ManageRepairRequest, ManageRepairResponse, SHOW};
use tidemark_wire::shape::Shape;

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ManageRepairRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ManageRepairRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        manage(&context, &request).await.unwrap_or_else(|error| ManageRepairResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        })
    })
}

async fn manage(
    context: &RequestContext,
    request: &ManageRepairRequest,
) -> Result<ManageRepairResponse, ResourceError> {
    context.authorize_cluster(if request.action == SHOW { Operation::Describe } else { Operation::Alter })?;
    Ok(context.broker.controller.manage_repair(request).await?)
}

//! AlterLosses, a Tidemark request: lists, records or acknowledges losses. The controller handles it.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    health::{ACKNOWLEDGE, AlterLossesRequest, AlterLossesResponse, LIST, LOSSES_MAX, Loss, RECORD},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = AlterLossesRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: AlterLossesRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match alter(&context, &request).await {
            Ok(losses) => AlterLossesResponse { losses, ..Default::default() },
            Err(error) => {
                AlterLossesResponse { error_code: error.code, error_message: Some(error.message), losses: Vec::new() }
            }
        }
    })
}

async fn alter(
    context: &RequestContext,
    AlterLossesRequest { action, losses }: &AlterLossesRequest,
) -> Result<Vec<Loss>, ResourceError> {
    context.authorize_cluster(if *action == LIST { Operation::Describe } else { Operation::Alter })?;
    let (controller, invalid) =
        (&context.broker.controller, |why: String| ResourceError::new(ResponseError::InvalidRequest, why));
    match *action {
        _ if losses.len() > LOSSES_MAX => return Err(invalid(format!("A request can have {LOSSES_MAX} losses."))),
        LIST => return Ok(context.broker.open_losses()),
        RECORD => controller.record_losses(losses).await?,
        ACKNOWLEDGE => {
            // The list also has the losses that this broker is about to record.
            controller.record_losses(&context.broker.unrecorded_losses()).await?;
            controller.acknowledge_losses(losses).await?;
            losses.iter().for_each(|loss| context.audit("loss acknowledged", loss.code()));
        }
        _ => return Err(invalid("This broker does not support the action. Upgrade it.".into())),
    }
    let image = controller.image();
    Ok(losses.iter().filter_map(|loss| image.losses().stored(loss).cloned()).collect())
}

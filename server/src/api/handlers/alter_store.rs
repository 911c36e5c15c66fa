//! AlterStore, a Tidemark request: changes which objects of the store the cluster owns. The controller handles it.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    shape::Shape,
    tiering::{ADOPT, ADOPT_UNCHECKED, AlterStoreRequest, AlterStoreResponse, LEAVE, REGISTER},
};

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    metadata::{Image, Operation},
    tiering::Tiering,
};

pub(in crate::api) static REQUEST: Shape = AlterStoreRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: AlterStoreRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match alter(&context, &request).await {
            Ok(()) => AlterStoreResponse::default(),
            Err(error) => AlterStoreResponse { error_code: error.code, error_message: Some(error.message) },
        }
    })
}

async fn alter(context: &RequestContext, request: &AlterStoreRequest) -> Result<(), ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    let (controller, refused) =
        (&context.broker.controller, |why: String| ResourceError::new(ResponseError::PolicyViolation, why));
    match (request.action, &context.broker.tiering) {
        (REGISTER | LEAVE, _) => {
            let plan = |image: &Image| Vec::from_iter(Tiering::plan_request(&image.remote().generations, request));
            Ok(controller.commit_planned(plan).await?)
        }
        (ADOPT | ADOPT_UNCHECKED, Some(tiering)) => {
            let plan =
                tiering.plan_adoption(request.action == ADOPT).await.map_err(|error| refused(error.to_string()))?;
            controller.commit_planned(plan).await?;
            if !controller.image().remote().generations.foreign().is_empty() {
                return Err(refused("The cluster has taken a new generation meanwhile. Try again.".into()));
            }
            context.audit("store adopted", tiering.store().url());
            propagation::await_all_brokers(&context.broker).await;
            Ok(())
        }
        (ADOPT | ADOPT_UNCHECKED, None) => {
            Err(refused("The controller has no store. Start all brokers with --remote URL.".into()))
        }
        _ => Err(ResourceError::new(
            ResponseError::InvalidRequest,
            "This broker does not support the action. Upgrade it.",
        )),
    }
}

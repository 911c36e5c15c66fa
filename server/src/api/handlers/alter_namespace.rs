//! AlterNamespace, an API of Tidemark's own: gives a prefix of topic names to an edge or a tenant, in the controller.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    edge::{ADOPT, AlterNamespaceRequest, AlterNamespaceResponse, CLAIM, OF_TENANT, PREPARE, RELEASE},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    metadata::{Namespace, Operation},
};

pub(in crate::api) static REQUEST: Shape = AlterNamespaceRequest::SHAPE;

/// Responds when all running brokers have the change.
pub(in crate::api) fn handle(context: &RequestContext, request: AlterNamespaceRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match alter(&context, request).await {
            Ok(()) => AlterNamespaceResponse::default(),
            Err(error) => AlterNamespaceResponse { error_code: error.code, error_message: Some(error.message) },
        }
    })
}

async fn alter(context: &RequestContext, request: AlterNamespaceRequest) -> Result<(), ResourceError> {
    let AlterNamespaceRequest { action, name, partitions_max, bytes_max } = request;
    context.authorize_cluster(Operation::Alter)?;
    let controller = &context.broker.controller;
    let (action, is_of_tenant) = (action & !OF_TENANT, action & OF_TENANT != 0);
    match action {
        PREPARE => controller.prepare_link().await?,
        CLAIM | ADOPT => {
            controller
                .claim_namespace(&name, Namespace { partitions_max, bytes_max, is_of_tenant }, action == ADOPT)
                .await?
        }
        RELEASE => controller.release_namespace(&name, is_of_tenant).await?,
        _ => {
            let why = "This broker does not support the action; upgrade it.";
            return Err(ResourceError::new(ResponseError::InvalidRequest, why));
        }
    }
    if action != PREPARE {
        context.audit("namespace changed", name);
    }
    propagation::await_all_brokers(&context.broker).await;
    Ok(())
}

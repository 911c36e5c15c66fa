//! AlterAccess, a Tidemark request: stores a tenant, or ends a user's logins. The controller handles it.

use kafka_protocol::error::ResponseError;
use tidemark_messages::access::{AlterAccessRequest, AlterAccessResponse, LOG_OUT, REMOVE_TENANT, SET_TENANT};
use tidemark_wire::shape::Shape;

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = AlterAccessRequest::SHAPE;

const USER_BYTES_MAX: usize = 4096;

/// Responds when all running brokers have the change.
pub(in crate::api) fn handle(context: &RequestContext, request: AlterAccessRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match alter(&context, request).await {
            Ok(()) => AlterAccessResponse::default(),
            Err(error) => AlterAccessResponse { error_code: error.code, error_message: Some(error.message) },
        }
    })
}

async fn alter(context: &RequestContext, request: AlterAccessRequest) -> Result<(), ResourceError> {
    let controller = &context.broker.controller;
    let image = controller.image();
    let is_own = context.is_own_user(&image, &request.name) || context.manages_user(&image, &request.name);
    if request.action != LOG_OUT || !is_own {
        context.authorize_cluster(Operation::Alter)?;
    }
    let is_registry = context.connection.principal.is_broker();
    match request.action {
        LOG_OUT if (1..=USER_BYTES_MAX).contains(&request.name.len()) => {
            controller.log_out(&request.name).await?;
            context.audit("user logged out", format_args!("User:{}", request.name));
        }
        SET_TENANT if is_registry => controller.set_tenant(request.into_tenancy()).await?,
        REMOVE_TENANT if is_registry => controller.remove_tenant(&request.name).await?,
        _ => {
            let why = "A client can only log a user out, whose name has 1 to 4096 bytes.";
            return Err(ResourceError::new(ResponseError::InvalidRequest, why));
        }
    }
    propagation::await_all_brokers(&context.broker).await;
    Ok(())
}

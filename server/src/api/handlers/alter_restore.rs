//! AlterRestore, an API of Tidemark's own: begins, finishes or confirms the restore of a backup, in the controller.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    backup::{AlterRestoreRequest, AlterRestoreResponse, BEGIN, CONFIRM, FINISH},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, propagation, reply::HandlerAction, resource::ResourceError},
    controller::Backup,
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = AlterRestoreRequest::SHAPE;

const OPEN: &str = "the ACLs are restored but have no effect, because the brokers have no authorizer.class.name";

/// Responds when all running brokers have the change.
pub(in crate::api) fn handle(context: &RequestContext, request: AlterRestoreRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        match alter(&context, request).await {
            Ok(notes) => AlterRestoreResponse { notes, ..Default::default() },
            Err(error) => {
                AlterRestoreResponse { error_code: error.code, error_message: Some(error.message), notes: Vec::new() }
            }
        }
    })
}

async fn alter(context: &RequestContext, request: AlterRestoreRequest) -> Result<Vec<String>, ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    let (controller, backup, mut notes) =
        (&context.broker.controller, Backup::decode(request.backup_id, &request.metadata)?, Vec::new());
    let event = match request.step {
        BEGIN if !request.metadata.is_empty() => controller
            .begin_restore(&backup, &request.topics, request.replication_factor, context.broker.clock.wall_ms())
            .await
            .map(|()| "restore begun")?,
        FINISH => {
            notes = controller.finish_restore(&backup).await?;
            let is_open =
                context.broker.config.authorizer.is_none() && controller.image().acls().iter().next().is_some();
            notes.extend(is_open.then(|| OPEN.to_owned()));
            "restore finished"
        }
        CONFIRM => controller.confirm_restore().await.map(|()| "restore confirmed")?,
        _ => return Err(ResourceError::new(ResponseError::InvalidRequest, "The step is unknown, or has no metadata.")),
    };
    context.audit(event, request.backup_id);
    propagation::await_all_brokers(&context.broker).await;
    Ok(notes)
}

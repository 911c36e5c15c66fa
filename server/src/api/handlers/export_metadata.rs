//! ExportMetadata, an API of Tidemark's own: returns the controller's metadata for a backup.

use std::sync::Arc;

use tidemark_wire::{
    backup::{ExportMetadataRequest, ExportMetadataResponse, ExportedTopic},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    controller::{Backup, ControllerError},
    metadata::{Operation, Topic, TopicSettings},
};

pub(in crate::api) static REQUEST: Shape = ExportMetadataRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, _: ExportMetadataRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        export(&context).await.unwrap_or_else(|error| ExportMetadataResponse {
            error_code: error.code,
            error_message: Some(error.message),
            ..Default::default()
        })
    })
}

async fn export(context: &RequestContext) -> Result<ExportMetadataResponse, ResourceError> {
    context.authorize_cluster(Operation::Alter)?;
    let controller = &context.broker.controller;
    controller.lead().await?;
    let image = controller.image_for_backup();
    if image.restore().is_loading() {
        return Err(ControllerError::incomplete_restore().into());
    }
    context.audit("metadata exported", image.cluster_id());
    let exported = |topic: &Arc<Topic>| ExportedTopic {
        name: topic.name.clone(),
        id: topic.id,
        partitions: topic.partitions.len() as i32,
        is_volatile: TopicSettings::resolve(&topic.configs, image.broker_configs(-1), controller.broker_defaults())
            .volatile,
    };
    Ok(ExportMetadataResponse {
        cluster_id: image.cluster_id().to_owned(),
        metadata: Backup::encode(&image).into(),
        topics: image.topics().map(exported).collect(),
        ..Default::default()
    })
}

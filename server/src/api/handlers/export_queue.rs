//! ExportQueue, a Tidemark request: the stored states of a share group, for a backup or a mirror.

use tidemark_wire::{
    progress::{ExportQueueRequest, ExportQueueResponse, PartitionProgress},
    shape::Shape,
};

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
        share::{self, ShareError},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ExportQueueRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ExportQueueRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let response = match export(&context, &request.group_id).await {
            Ok(partitions) => ExportQueueResponse { partitions, ..Default::default() },
            Err(ShareError { error_code, .. }) => ExportQueueResponse { error_code, partitions: Vec::new() },
        };
        Reply::encode(&response, context.version)
    })
}

async fn export(context: &RequestContext, group_id: &str) -> Result<Vec<PartitionProgress>, ShareError> {
    share::authorize(context, Operation::Describe, group_id)?;
    let (states, image) = (context.broker.groups.export_queue(group_id).await?, context.broker.controller.image());
    let shown = states.into_iter().filter_map(|((topic_id, partition), whole)| {
        let topic = image.topic_by_id(topic_id).filter(|topic| context.may_describe_topic(&topic.name))?.name.clone();
        let state = if context.version == 0 { whole.state.encode() } else { whole.encode() };
        Some(PartitionProgress { topic, partition, offset: whole.state.start_offset(), state: state.into() })
    });
    Ok(shown.collect())
}

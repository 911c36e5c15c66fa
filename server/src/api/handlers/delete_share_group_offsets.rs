//! DeleteShareGroupOffsets (KIP-932): makes a share group without members forget topics.

use kafka_protocol::{
    ResponseError,
    messages::{
        DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
        delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult,
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 0,
    fields: &[field("group_id", Kind::String), field("topics", Kind::Array(&[field("topic_name", Kind::String)]))],
};

pub(in crate::api) fn handle(context: &RequestContext, request: DeleteShareGroupOffsetsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |error: ShareError| {
            DeleteShareGroupOffsetsResponse::default()
                .with_error_code(error.error_code)
                .with_error_message(error.text())
        };
        Reply::encode(&delete(&context, request).await.unwrap_or_else(refused), context.version)
    })
}

async fn delete(
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, ShareError> {
    let group_id = request.group_id.as_str();
    share::authorize(context, Operation::Delete, group_id)?;
    let checked: Vec<_> = request
        .topics
        .iter()
        .map(|topic| (&topic.topic_name, context.authorize_topic(Operation::Read, &topic.topic_name)))
        .collect();
    let allowed: Vec<_> =
        checked.iter().filter(|(_, checked)| checked.is_ok()).map(|(name, _)| name.as_str()).collect();
    let deleted = context.broker.groups.delete_share_offsets(group_id, &allowed).await?;
    context.audit("share group offsets deleted", group_id);
    share::ask_leaders(&context.broker, group_id, &deleted, false).await;
    let image = context.broker.controller.image();
    let responses = checked.into_iter().map(|(name, checked)| {
        let topic_id = image
            .topic(name)
            .map(|topic| topic.id)
            .filter(|id| deleted.binary_search_by_key(id, |deleted| deleted.0).is_ok());
        let error = match (checked, topic_id) {
            (Err(denial), _) => denial.into(),
            (_, None) => {
                ShareError::new(ResponseError::UnknownTopicOrPartition, "the group has no offsets in this topic")
            }
            _ => ShareError::default(),
        };
        TopicResult::default()
            .with_topic_name(name.clone())
            .with_topic_id(topic_id.unwrap_or_default())
            .with_error_code(error.error_code)
            .with_error_message(error.text())
    });
    Ok(DeleteShareGroupOffsetsResponse::default().with_responses(responses.collect()))
}

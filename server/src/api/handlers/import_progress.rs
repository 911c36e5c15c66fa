//! ImportProgress, a Tidemark request: gives a group the progress that it has made in another cluster.

use kafka_protocol::ResponseError;
use tidemark_wire::{
    progress::{ADVANCE_GROUP, ADVANCE_QUEUE, ImportProgressRequest, ImportProgressResponse, REPLACE_QUEUE},
    shape::Shape,
    whole_queue::WholeQueue,
};

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
        share::{self, ShareError},
    },
    metadata::{Format, Operation},
};

pub(in crate::api) static REQUEST: Shape = ImportProgressRequest::SHAPE;

/// A state must fit into a record of `__consumer_offsets`.
const STATE_BYTES_MAX: usize = 1 << 20;

pub(in crate::api) fn handle(context: &RequestContext, request: ImportProgressRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let response = match import(&context, &request).await {
            Ok(removed) => ImportProgressResponse { removed_members: removed as i32, ..Default::default() },
            Err(ShareError { error_code, .. }) => ImportProgressResponse { error_code, removed_members: 0 },
        };
        Reply::encode(&response, context.version)
    })
}

async fn import(context: &RequestContext, request: &ImportProgressRequest) -> Result<usize, ShareError> {
    let (ImportProgressRequest { group_id, action, partitions }, groups) = (request, &context.broker.groups);
    context.authorize_group(Operation::Read, group_id)?;
    let (image, mut ids) = (context.broker.controller.image(), Vec::new());
    for one in partitions {
        context.authorize_topic(Operation::Read, &one.topic)?;
        let topic = image.topic(&one.topic).filter(|topic| topic.partition(one.partition).is_some());
        ids.push((topic.ok_or(ResponseError::UnknownTopicOrPartition)?.id, one.partition));
    }
    let removed = match *action {
        ADVANCE_GROUP => {
            let members_wait = ids.iter().all(|(topic_id, index)| {
                context.broker.partitions.get(*topic_id, *index).is_some_and(|partition| partition.awaits_takeover())
            });
            let offsets = ids.iter().map(|(topic_id, _)| *topic_id).zip(partitions).collect();
            groups.advance_offsets(group_id, offsets, members_wait).await?
        }
        REPLACE_QUEUE | ADVANCE_QUEUE => {
            share::authorize(context, Operation::Read, group_id)?;
            for (id, one) in ids.iter().zip(partitions) {
                let state = Some(&one.state)
                    .filter(|state| state.len() <= STATE_BYTES_MAX)
                    .and_then(|state| WholeQueue::decode(state))
                    .map(|whole| if image.allows(Format::ShareGroup, 1) { whole } else { whole.state.into() });
                groups
                    .import_queue(group_id, *id, &state.ok_or(ResponseError::InvalidRequest)?, *action == ADVANCE_QUEUE)
                    .await?;
            }
            share::ask_leaders(&context.broker, group_id, &ids, false).await;
            0
        }
        _ => return Err(ResponseError::InvalidRequest.into()),
    };

    context.audit("progress of group imported", group_id);
    Ok(removed)
}

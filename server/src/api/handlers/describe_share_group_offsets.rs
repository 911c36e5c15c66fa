//! DescribeShareGroupOffsets (KIP-932): returns start offsets, and asks the leaders for the lag (KIP-1226).

use std::collections::HashMap;

use tidemark_wire::{
    shape::Shape,
    share::{
        DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupOffsets, RequestedGroup,
        RequestedTopic, StartOffset, TopicOffsets,
    },
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    group::{GroupError, PartitionId, StoredStart},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = DescribeShareGroupOffsetsRequest::SHAPE;

const LAG_SINCE: i16 = 1;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeShareGroupOffsetsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let mut groups = Vec::new();
        for RequestedGroup { group_id, topics } in request.groups {
            groups.push(match describe(&context, &group_id, topics).await {
                Ok(topics) => GroupOffsets { group_id, topics, ..Default::default() },
                Err(ShareError { error_code, error_message }) => {
                    GroupOffsets { group_id, topics: Vec::new(), error_code, error_message }
                }
            });
        }
        Reply::encode(&DescribeShareGroupOffsetsResponse { throttle_time_ms: 0, groups }, context.version)
    })
}

async fn describe(
    context: &RequestContext,
    group_id: &str,
    requested: Option<Vec<RequestedTopic>>,
) -> Result<Vec<TopicOffsets>, ShareError> {
    share::authorize(context, Operation::Describe, group_id)?;
    let starts = match context.broker.groups.share_starts(group_id) {
        Err(GroupError::GroupIdNotFound) => Vec::new(),
        starts => starts?,
    };
    let ids: Vec<_> = starts.iter().map(|start| start.id).filter(|_| context.version >= LAG_SINCE).collect();
    let statuses = share::ask_leaders(&context.broker, group_id, &ids, false).await;
    let places: HashMap<PartitionId, usize> =
        statuses.iter().map(|one| (one.topic_id, one.partition)).zip(0..).collect();
    let image = context.broker.controller.image();
    let visible = |starts: &[StoredStart]| {
        let topic = image.topic_by_id(starts[0].id.0).filter(|topic| context.may_describe_topic(&topic.name))?;
        Some(RequestedTopic { name: topic.name.clone(), partitions: starts.iter().map(|start| start.id.1).collect() })
    };
    let requested =
        requested.unwrap_or_else(|| starts.chunk_by(|one, next| one.id.0 == next.id.0).filter_map(visible).collect());
    let topics = requested.into_iter().map(|RequestedTopic { name, partitions }| {
        let denial = context.authorize_topic(Operation::Describe, &name).err();
        let topic_id = image.topic(&name).filter(|_| denial.is_none()).map(|topic| topic.id).unwrap_or_default();
        let partitions = partitions.into_iter().map(|partition| {
            let ShareError { error_code, error_message } = denial.map(ShareError::from).unwrap_or_default();
            let stored =
                starts.binary_search_by_key(&(topic_id, partition), |start| start.id).map(|place| starts[place]);
            let (start_offset, lag) = match places.get(&(topic_id, partition)).map(|place| &statuses[*place]) {
                Some(status) => (status.start_offset, status.waiting + status.in_progress + status.delayed),
                None => (stored.map_or(-1, |start| start.start_offset), -1),
            };
            let leader_epoch = stored.map_or(0, |start| start.leader_epoch.max(0));
            StartOffset { partition, start_offset, leader_epoch, lag, error_code, error_message }
        });
        TopicOffsets { partitions: partitions.collect(), name, topic_id }
    });
    Ok(topics.collect())
}

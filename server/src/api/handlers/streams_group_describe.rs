//! StreamsGroupDescribe (KIP-1071): describes streams groups with their topology and the tasks of their members.

use std::collections::HashSet;

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    shape::Shape,
    streams::{DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse},
};

use crate::{
    api::{access::OPERATIONS_NOT_REQUESTED, context::RequestContext, error_code::ErrorCode, reply::HandlerAction},
    metadata::{Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = StreamsGroupDescribeRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: StreamsGroupDescribeRequest) -> HandlerAction {
    // A repeated id would let a short request cause a huge response.
    let mut seen = HashSet::new();
    let groups = request.group_ids.into_iter().filter(|id| seen.insert(id.clone())).map(|group_id| {
        match describe(context, &group_id) {
            Ok(group) => DescribedGroup {
                authorized_operations: match request.includes_operations {
                    true => context.authorized_operations(ResourceType::Group, &group_id),
                    false => OPERATIONS_NOT_REQUESTED,
                },
                description_status: request.includes_description.into(),
                ..group
            },
            Err((error, error_message)) => DescribedGroup {
                error_code: error.code(),
                error_message,
                group_id,
                authorized_operations: OPERATIONS_NOT_REQUESTED,
                ..DescribedGroup::default()
            },
        }
    });
    HandlerAction::ready(
        &StreamsGroupDescribeResponse { throttle_time_ms: 0, groups: groups.collect() },
        context.version,
    )
}

fn describe(context: &RequestContext, id: &str) -> Result<DescribedGroup, (ResponseError, Option<String>)> {
    context.authorize_group(Operation::Describe, id).map_err(|denial| (denial, None))?;
    context.broker.check_streams_groups().map_err(|why| (ResponseError::UnsupportedVersion, Some(why.to_owned())))?;
    let group = context
        .broker
        .groups
        .describe_streams_group(id)
        .map_err(|error| (error.response_error(), Some(error.to_string())))?;
    for part in group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()) {
        let mut names =
            part.inputs().chain(&part.repartition_sinks).chain(part.changelogs.iter().map(|topic| &topic.name));
        names
            .try_for_each(|name| context.authorize_topic(Operation::Describe, name))
            .map_err(|denial| (denial, None))?;
    }
    Ok(group)
}

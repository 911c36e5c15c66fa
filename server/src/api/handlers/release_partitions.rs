//! ReleasePartitions, a Tidemark request: lists or releases this broker's replicas that wait for an absent broker.

use tidemark_wire::{
    health::{ReleasePartitionsRequest, ReleasePartitionsResponse, WaitingPartition},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, reply::HandlerAction, resource::ResourceError},
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ReleasePartitionsRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ReleasePartitionsRequest) -> HandlerAction {
    let response = match release(context, request) {
        Ok(partitions) => ReleasePartitionsResponse { error_code: 0, partitions },
        Err(error) => ReleasePartitionsResponse { error_code: error.code, partitions: Vec::new() },
    };
    HandlerAction::ready(&response, context.version)
}

fn release(
    context: &RequestContext,
    request: ReleasePartitionsRequest,
) -> Result<Vec<WaitingPartition>, ResourceError> {
    context.authorize_cluster(if request.only_lists { Operation::Describe } else { Operation::Alter })?;
    let (Some(groups), image) = (context.broker.partitions.raft_groups(), context.broker.controller.image()) else {
        return Ok(Vec::new());
    };
    let (mut found, wanted) = (Vec::new(), request.topic);
    for ((id, partition), absent) in groups.waiting() {
        let Some(topic) = image.topic_by_id(id).map(|topic| topic.name.clone()) else { continue };
        let is_meant =
            wanted.as_ref().is_none_or(|name| *name == topic) && [-1, partition].contains(&request.partition);
        if is_meant && (request.only_lists || groups.release((id, partition))) {
            if !request.only_lists {
                context.audit("partition released", format!("{topic}-{partition}"));
            }
            found.push(WaitingPartition { topic, partition, absent_brokers: absent.into_iter().collect() });
        }
    }
    Ok(found)
}

//! DescribeSetAside, a Tidemark request: lists what can be restored, and what this broker has of it.

use std::collections::BTreeSet;

use tidemark_wire::{
    shape::Shape,
    undo::{DescribeSetAsideRequest, DescribeSetAsideResponse, Replicas, UndoTopic},
};

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Reply},
        resource::ResourceError,
    },
    metadata::{Operation, PartitionInfo},
};

pub(in crate::api) static REQUEST: Shape = DescribeSetAsideRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeSetAsideRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let response = describe(&context, &request)
            .await
            .unwrap_or_else(|error| DescribeSetAsideResponse { error_code: error.code, ..Default::default() });
        Reply::encode(&response, context.version)
    }))
}

async fn describe(
    context: &RequestContext,
    request: &DescribeSetAsideRequest,
) -> Result<DescribeSetAsideResponse, ResourceError> {
    let broker = &context.broker;
    let names: Option<BTreeSet<_>> = request.topics.as_ref().map(|names| names.iter().collect());
    if names.as_ref().is_none_or(|names| !names.is_empty()) {
        context.authorize_cluster(Operation::Alter)?;
    }
    let image = broker.controller.image();
    let existing =
        image.topics().filter(|topic| names.is_some() || topic.undo != Default::default()).map(|topic| (topic, 0));
    let deleted = image.undo().deleted.values().map(|deleted| (&deleted.topic, deleted.at_ms));
    let wanted =
        existing.chain(deleted).filter(|(topic, _)| names.as_ref().is_none_or(|names| names.contains(&topic.name)));
    let mut topics = Vec::from_iter(wanted.map(|(topic, deleted_ms)| UndoTopic {
        name: topic.name.clone(),
        id: topic.id,
        deleted_ms,
        partitions: topic.partitions.iter().map(replicas).collect(),
        was_shortened: broker.controller.recent_shortening(&image, topic).is_some(),
        lost_brokers: Vec::from_iter(
            broker.controller.recent_shortening(&image, topic).and_then(|last| last.lost_broker),
        ),
        origin: topic.undo.origin.clone(),
        is_pending: deleted_ms != 0 && broker.partitions.has_replica_of(topic.id),
        ..Default::default()
    }));
    let free_bytes = broker.partitions.describe_set_aside(&mut topics).await;
    let loading = image.undo().loading.keys().filter_map(|id| image.topic_by_id(*id)).map(|topic| topic.name.clone());
    Ok(DescribeSetAsideResponse {
        error_code: 0,
        being_restored: loading.filter(|name| context.may_describe_topic(name)).collect(),
        kept_defaults: crate::controller::kept_defaults(&image).map(|(key, _)| key.clone()).collect(),
        undo_ms: broker.controller.undo_ms(&image).unwrap_or(-1),
        topics,
        free_bytes: free_bytes.try_into().unwrap_or(i64::MAX),
    })
}

/// Every majority has a member among half of the replicas. During a move, the voters may be the old or the new replicas,
/// so only all of them are enough.
fn replicas(info: &PartitionInfo) -> Replicas {
    let intact = info.replicas.iter().filter(|replica| !info.lost.contains(replica));
    let brokers = Vec::from_iter(intact.map(|replica| replica.broker_id).chain(info.adding()));
    let enough = if info.is_reassigning() { brokers.len() } else { info.replicas.len().div_ceil(2) };
    Replicas { brokers, enough: enough as i32 }
}

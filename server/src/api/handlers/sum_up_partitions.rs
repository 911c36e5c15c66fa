//! SumUpPartitions, a Tidemark request: says whether all partitions are healthy, and has their totals if they are.

use kafka_protocol::{error::ResponseError, messages::BrokerId};
use tidemark_messages::totals::{SumUpPartitionsRequest, SumUpPartitionsResponse};
use tidemark_wire::{own_topics::is_state, shape::Shape};

use crate::{
    api::{
        context::{BrokerServices, RequestContext},
        reply::HandlerAction,
        topic::describe,
    },
    metadata::{Image, Operation, ResourceType},
};

pub(in crate::api) static REQUEST: Shape = SumUpPartitionsRequest::SHAPE;

pub(in crate::api) fn handle(
    context: &RequestContext,
    SumUpPartitionsRequest { broker_id }: SumUpPartitionsRequest,
) -> HandlerAction {
    let refused = |error: ResponseError| SumUpPartitionsResponse { error_code: error.code(), ..Default::default() };
    HandlerAction::ready(&respond(context, broker_id).unwrap_or_else(refused), context.version)
}

fn respond(context: &RequestContext, broker_id: i32) -> Result<SumUpPartitionsResponse, ResponseError> {
    context.authorize_cluster(Operation::Describe)?;
    let (broker, image) = (&*context.broker, context.broker.controller.image());
    if broker_id != broker.node_id {
        return Err(ResponseError::BrokerNotAvailable);
    }
    // A client with fewer permissions gets the totals of its own topics from their list.
    if !context.may(Operation::Describe, ResourceType::Topic, "*") {
        return Ok(SumUpPartitionsResponse::default());
    }
    let scan = || sum_up(broker, &image).map(|totals| (totals.clone(), totals.bytes.unsigned_abs() / 100)).ok_or(());
    let totals = broker.partitions.scan_if_changed(&broker.health.totals, &image, scan).unwrap_or_default();
    let disk = broker.partitions.log_dir_with(&[]);
    Ok(SumUpPartitionsResponse { usable_bytes: disk.usable_bytes, total_bytes: disk.total_bytes, ..totals })
}

/// Returns `None` at the first partition that is not healthy.
fn sum_up(broker: &BrokerServices, image: &Image) -> Option<SumUpPartitionsResponse> {
    let (mut totals, own) = (SumUpPartitionsResponse::default(), BrokerId(broker.node_id));
    for topic in image.topics() {
        for (index, info) in (0..).zip(&topic.partitions) {
            let found = describe(broker, image, (topic.id, index), info);
            let is_whole = found.isr.len() == found.replicas.len() && found.offline.is_empty();
            let leader = found.leader.filter(|_| is_whole && info.target.is_none())?;
            totals.partitions += 1;
            totals.leads += i32::from(leader == own);
            totals.holds += i32::from(found.replicas.contains(&own));
            totals.has_single_replicas |= found.replicas.len() == 1 && !is_state(&topic.name);
        }
    }
    let (_, bytes) = broker.partitions.healthy_replicas().filter(|(count, _)| *count == totals.holds as usize)?;
    Some(SumUpPartitionsResponse { are_healthy: true, bytes: i64::try_from(bytes).unwrap_or(i64::MAX), ..totals })
}

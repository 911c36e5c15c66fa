//! DescribeReadiness, one of Tidemark's own requests: reports whether writes would succeed. The bridge's `/ready` uses
//! it.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    append::{DescribeReadinessRequest, DescribeReadinessResponse},
    own_topics::is_coordinated,
    shape::Shape,
};

use crate::{
    api::{
        context::{BrokerServices, RequestContext},
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
        topic::describe,
    },
    metadata::Image,
    partition::AckLevel,
};

pub(in crate::api) static REQUEST: Shape = DescribeReadinessRequest::SHAPE;

pub(in crate::api) fn handle(
    context: &RequestContext,
    DescribeReadinessRequest { acks }: DescribeReadinessRequest,
) -> HandlerAction {
    let error_code = check(context, acks).map_or_else(|error| error.code(), |()| NONE);
    HandlerAction::ready(&DescribeReadinessResponse { error_code }, context.version)
}

fn check(context: &RequestContext, acks: i16) -> Result<(), ResponseError> {
    let acks = AckLevel::from_acks(acks).ok_or(ResponseError::InvalidRequiredAcks)?;
    let (broker, image) = (&*context.broker, context.broker.controller.image());
    let scan = || check_partitions(broker, &image, acks).map(|()| ((), u64::MAX));
    if acks == AckLevel::All {
        broker.partitions.scan_if_changed(&broker.health.readiness, &image, scan)?;
    } else {
        scan()?;
    }
    broker.partitions.check_disk().map_err(|error| error.response_error())
}

fn check_partitions(broker: &BrokerServices, image: &Image, acks: AckLevel) -> Result<(), ResponseError> {
    // The client may lack the permission to see these topics in its own metadata.
    for topic in image.topics().filter(|topic| !is_coordinated(&topic.name)) {
        let mut partitions = (0..).zip(topic.partitions.iter());
        if partitions.any(|(index, info)| describe(broker, image, (topic.id, index), info).leader.is_none()) {
            return Err(ResponseError::LeaderNotAvailable);
        }
    }
    if image.restore().is_loading() {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    broker.partitions.check_writable(acks).map_err(|error| error.response_error())
}

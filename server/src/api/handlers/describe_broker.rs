//! DescribeBroker, one of Tidemark's own requests: lists the releases of all brokers and the problems of this one.
//! `tidemark cluster status` and `tidemark cluster upgrade` use it.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    broker::{BrokerRelease, BrokerTraffic, DescribeBrokerRequest, DescribeBrokerResponse},
    shape::Shape,
};

use crate::{
    api::{context::RequestContext, error_code::NONE, reply::HandlerAction},
    metadata::{Broker, Operation},
};

pub(in crate::api) static REQUEST: Shape = DescribeBrokerRequest::SHAPE;

pub(in crate::api) fn handle(
    context: &RequestContext,
    DescribeBrokerRequest { broker_id }: DescribeBrokerRequest,
) -> HandlerAction {
    let refused = |error: ResponseError| DescribeBrokerResponse { error_code: error.code(), ..Default::default() };
    HandlerAction::ready(&describe(context, broker_id).unwrap_or_else(refused), context.version)
}

fn describe(context: &RequestContext, broker_id: i32) -> Result<DescribeBrokerResponse, ResponseError> {
    context.authorize_cluster(Operation::Describe)?;
    // Two brokers may advertise the same address by mistake.
    if broker_id != context.broker.node_id {
        return Err(ResponseError::BrokerNotAvailable);
    }
    let image = context.broker.controller.image();
    let release = |broker: &Broker| {
        let release = broker.release();
        let (level_min, level_max) = (release.level_min, release.level_max);
        BrokerRelease { broker_id: broker.id, release: release.to_string(), level_min, level_max }
    };
    let releases = image.brokers().map(release).collect();
    let [records_in, bytes_in] = context.broker.partitions.intake().map(|total| total as i64);
    let traffic = BrokerTraffic { records_in, bytes_in, bytes_out: context.broker.metrics.response_bytes.get() as i64 };
    Ok(DescribeBrokerResponse {
        traffic,
        reserve_bytes: context.broker.partitions.reserve_bytes() as i64,
        disk_full_in: context.broker.partitions.disk_full_in().map_or(0, |left| left.as_secs() as i64 + 1),
        notes: context.broker.partitions.notes(),
        is_cordoned: image.is_cordoned(broker_id),
        error_code: NONE,
        level: image.level(),
        releases,
        problems: context.broker.problems(),
    })
}

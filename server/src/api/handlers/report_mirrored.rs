//! ReportMirrored, a Tidemark request: a mirror reports how far it has copied a topic of this cluster, which releases
//! the records before that from `tidemark.hold.until.mirrored`.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    mirror::{ReportMirroredRequest, ReportMirroredResponse},
    shape::Shape,
};

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::HandlerAction,
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ReportMirroredRequest::SHAPE;

/// Responds when the controller has committed the offsets.
pub(in crate::api) fn handle(context: &RequestContext, request: ReportMirroredRequest) -> HandlerAction {
    let controller = context.broker.controller.clone();
    let allowed = match controller.image().topic_by_id(request.topic_id) {
        Some(topic) => context.authorize_topic(Operation::Alter, &topic.name),
        None => Err(ResponseError::UnknownTopicId),
    };
    HandlerAction::decided(context.version, async move {
        if let Err(error) = allowed {
            return ReportMirroredResponse { error_code: error.code() };
        }
        let offsets = request.partitions.into_iter().map(|partition| partition.next_offset).collect();
        let stored = controller.set_mirrored_offsets(request.topic_id, offsets).await;
        ReportMirroredResponse { error_code: stored.map_or_else(|error| error.error_code(), |()| NONE) }
    })
}

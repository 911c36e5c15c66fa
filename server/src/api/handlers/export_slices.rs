//! ExportSlices, a Tidemark request: the rows of a partition's manifest, for a recovery point.

use tidemark_wire::{
    shape::Shape,
    slice::Slice,
    tiering::{ExportSlicesRequest, ExportSlicesResponse, ROWS_MAX},
};

use crate::{
    api::{
        context::RequestContext, partition_lookup::partition_of, reply::HandlerAction, writable_partition::Rejection,
    },
    metadata::Operation,
};

pub(in crate::api) static REQUEST: Shape = ExportSlicesRequest::SHAPE;

#[allow(clippy::needless_pass_by_value, reason = "all handlers have this signature")]
pub(in crate::api) fn handle(context: &RequestContext, request: ExportSlicesRequest) -> HandlerAction {
    let response = match slices(context, &request) {
        Ok(slices) => ExportSlicesResponse { rows: Slice::encode_all(&slices).into(), ..Default::default() },
        Err(Rejection { error_code, error_message }) => {
            ExportSlicesResponse { error_code, error_message, ..Default::default() }
        }
    };
    HandlerAction::ready(&response, context.version)
}

fn slices(context: &RequestContext, request: &ExportSlicesRequest) -> Result<Vec<Slice>, Rejection> {
    context.authorize_cluster(Operation::Alter)?;
    let image = context.broker.controller.image();
    let partition = partition_of(&context.broker, image.topic_by_id(request.topic_id), request.partition)?;
    Ok(partition.slices_above(request.from_offset, ROWS_MAX)?)
}

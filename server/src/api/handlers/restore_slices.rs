//! RestoreSlices, a Tidemark request: adds the slices of a recovery point to a partition, without downloading them.

use kafka_protocol::error::ResponseError;
use tidemark_wire::{
    shape::Shape,
    slice::Slice,
    tiering::{ROWS_MAX, RestoreSlicesRequest, RestoreSlicesResponse},
};
use tokio::time::timeout;

use super::restore_append::restored_partition;
use crate::api::{
    context::RequestContext,
    reply::{HandlerAction, Reply},
    writable_partition::{COMMIT_TIMEOUT, Rejection},
};

pub(in crate::api) static REQUEST: Shape = RestoreSlicesRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: RestoreSlicesRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::Exclusive(Box::pin(async move {
        let restored = timeout(COMMIT_TIMEOUT, restore(&context, &request)).await;
        let response = match restored.unwrap_or_else(|_| Err(ResponseError::RequestTimedOut.into())) {
            Ok(()) => RestoreSlicesResponse::default(),
            Err(Rejection { error_code, error_message }) => RestoreSlicesResponse { error_code, error_message },
        };
        Reply::encode(&response, context.version)
    }))
}

async fn restore(context: &RequestContext, request: &RestoreSlicesRequest) -> Result<(), Rejection> {
    let partition = restored_partition(context, request.backup_id, request.topic_id, request.partition)?;
    let (broker, image) = (&context.broker, context.broker.controller.image());
    let is_valid = |slices: &Vec<Slice>| {
        let fits = |slice: &Slice| {
            Some(slice.end) <= partition.restored_end()
                && image.remote().generations.earlier.contains(&slice.generation)
        };
        slices.iter().all(fits) && slices.windows(2).all(|pair| pair[0].end == pair[1].start)
    };
    let rows = Some(&request.rows).filter(|rows| rows.len() <= ROWS_MAX * Slice::BYTES);
    let slices = rows.and_then(|rows| Slice::decode_all(rows)).filter(is_valid).ok_or(ResponseError::InvalidRequest)?;
    let refused = |cause: String| Rejection {
        error_message: Some(format!("broker {} cannot serve the history: {cause}", broker.node_id)),
        ..ResponseError::PolicyViolation.into()
    };
    let no_store = || {
        refused("it has no store; restart all brokers with the --remote of the old cluster, and restore again".into())
    };
    let tiering = broker.tiering.as_ref().ok_or_else(no_store)?;
    for slice in &slices {
        tiering.find_generation(slice.generation).await.map_err(|error| refused(error.to_string()))?;
    }
    Ok(partition.restore_slices(slices).await?)
}

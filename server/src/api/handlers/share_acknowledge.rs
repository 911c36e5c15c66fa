//! ShareAcknowledge (KIP-932): applies acknowledgements, and responds once they are committed.

use tidemark_wire::{
    shape::Shape,
    share::{OPENS, ShareAcknowledgeRequest, ShareAcknowledgeResponse},
};

use crate::{
    api::{
        HandlerAction, Reply, RequestContext,
        share::{self, ShareError},
    },
    queue::QueueError,
};

pub(in crate::api) static REQUEST: Shape = ShareAcknowledgeRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: ShareAcknowledgeRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let refused = |ShareError { error_code, error_message }| ShareAcknowledgeResponse {
            error_code,
            error_message,
            ..Default::default()
        };
        Reply::encode(&acknowledge(&context, request).await.unwrap_or_else(refused), context.version)
    })
}

async fn acknowledge(
    context: &RequestContext,
    request: ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, ShareError> {
    let ShareAcknowledgeRequest { group_id, member_id, session_epoch, is_renewal, topics } = request;
    let checked = if session_epoch == OPENS { Err(QueueError::SessionEpoch.into()) } else { Ok(()) };
    let session = share::session(context, (group_id, member_id), session_epoch, checked)?;
    let results = share::acknowledge(context, &session, &topics, session_epoch, is_renewal).await;
    Ok(results.acknowledged(context, context.broker.groups.share_settings(session.group_id()).numbers.lock_ms))
}

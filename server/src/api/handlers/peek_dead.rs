//! PeekDead, one of Tidemark's own requests: returns dead records of a share group without acquiring them.

use tidemark_wire::{
    queue_admin::{DeadKind, PeekDeadRequest, PeekDeadResponse},
    shape::Shape,
};

use super::peek_records::respond;
use crate::api::{HandlerAction, Reply, RequestContext};

pub(in crate::api) static REQUEST: Shape = PeekDeadRequest::SHAPE;

pub(in crate::api) fn handle(context: &RequestContext, request: PeekDeadRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let peeked = respond(&context, request.peek, Some(DeadKind::of(request.is_expired))).await;
        Reply::encode(&PeekDeadResponse { peeked }, context.version)
    })
}

//! SaslAuthenticate outside a login, which is always an error. `net::login` handles the request during a login.

use kafka_protocol::{
    error::ResponseError,
    messages::{SaslAuthenticateRequest, SaslAuthenticateResponse},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::api::{context::RequestContext, reply::HandlerAction, topic::text};

pub(in crate::api) static REQUEST: Shape = Shape { flexible_since: 2, fields: &[field("auth_bytes", Kind::Bytes)] };

pub(in crate::api) fn handle(context: &RequestContext, _request: SaslAuthenticateRequest) -> HandlerAction {
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ResponseError::IllegalSaslState.code())
        .with_error_message(Some(text("The connection is already authenticated, or its listener does not use SASL.")));
    HandlerAction::ready(&response, context.version)
}

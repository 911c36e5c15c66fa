//! SaslHandshake outside a login, which is always an error. `net::login` handles the request during a login.

use kafka_protocol::{
    error::ResponseError,
    messages::{SaslHandshakeRequest, SaslHandshakeResponse},
};
use tidemark_wire::shape::{Kind, Shape, field};

use crate::api::{context::RequestContext, reply::HandlerAction};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: i16::MAX, fields: &[field("mechanism", Kind::String)] };

pub(in crate::api) fn handle(context: &RequestContext, _request: SaslHandshakeRequest) -> HandlerAction {
    let response = SaslHandshakeResponse::default().with_error_code(ResponseError::IllegalSaslState.code());
    HandlerAction::ready(&response, context.version)
}

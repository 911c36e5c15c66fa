//! DeleteAcls (KIP-140): refused while there is no authorizer that keeps any.

use kafka_protocol::{
    error::ResponseError,
    messages::{DeleteAclsRequest, DeleteAclsResponse, delete_acls_response::DeleteAclsFilterResult},
};
use tidemark_wire::shape::{Kind, Shape, field};

use super::{
    context::RequestContext,
    describe_acls::{FILTER, NO_AUTHORIZER},
    reply::Handling,
    topic::text,
};

pub(super) static REQUEST: Shape = Shape { flexible_since: 2, fields: &[field("filters", Kind::Array(FILTER))] };

/// Answers at once.
pub(super) fn handle(context: &RequestContext, request: DeleteAclsRequest) -> Handling {
    let refused = DeleteAclsFilterResult::default()
        .with_error_code(ResponseError::SecurityDisabled.code())
        .with_error_message(Some(text(NO_AUTHORIZER)));
    let answer = DeleteAclsResponse::default().with_filter_results(vec![refused; request.filters.len()]);
    Handling::ready(&answer, context.version)
}

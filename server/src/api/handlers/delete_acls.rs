//! DeleteAcls (KIP-140): refused while there is no authorizer that keeps any.

use kafka_protocol::{
    error::ResponseError,
    messages::{DeleteAclsRequest, DeleteAclsResponse, delete_acls_response::DeleteAclsFilterResult},
};
use tidemark_wire::shape::{Kind, Shape, field};

use super::describe_acls::{FILTER, NO_AUTHORIZER};
use crate::api::{context::RequestContext, reply::Handling, topic::text};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: 2, fields: &[field("filters", Kind::Array(FILTER))] };

/// Answers at once.
pub(in crate::api) fn handle(context: &RequestContext, request: DeleteAclsRequest) -> Handling {
    let refused = DeleteAclsFilterResult::default()
        .with_error_code(ResponseError::SecurityDisabled.code())
        .with_error_message(Some(text(NO_AUTHORIZER)));
    let answer = DeleteAclsResponse::default().with_filter_results(vec![refused; request.filters.len()]);
    Handling::ready(&answer, context.version)
}

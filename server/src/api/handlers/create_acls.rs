//! CreateAcls (KIP-140): refused while there is no authorizer to keep them.

use kafka_protocol::{
    error::ResponseError,
    messages::{CreateAclsRequest, CreateAclsResponse, create_acls_response::AclCreationResult},
};
use tidemark_wire::shape::{Kind, Shape, field};

use super::describe_acls::NO_AUTHORIZER;
use crate::api::{context::RequestContext, reply::Handling, topic::text};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[field(
        "creations",
        Kind::Array(&[
            field("resource_type", Kind::Int8),
            field("resource_name", Kind::String),
            field("resource_pattern_type", Kind::Int8),
            field("principal", Kind::String),
            field("host", Kind::String),
            field("operation", Kind::Int8),
            field("permission_type", Kind::Int8),
        ]),
    )],
};

/// Answers at once.
pub(in crate::api) fn handle(context: &RequestContext, request: CreateAclsRequest) -> Handling {
    let refused = AclCreationResult::default()
        .with_error_code(ResponseError::SecurityDisabled.code())
        .with_error_message(Some(text(NO_AUTHORIZER)));
    let answer = CreateAclsResponse::default().with_results(vec![refused; request.creations.len()]);
    Handling::ready(&answer, context.version)
}

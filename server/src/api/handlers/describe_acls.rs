//! DescribeAcls (KIP-140): without an authorizer there are none, and clients know the error that says so.

use kafka_protocol::{
    error::ResponseError,
    messages::{DescribeAclsRequest, DescribeAclsResponse},
};
use tidemark_wire::shape::{Field, Kind, Shape, field};

use crate::api::{context::RequestContext, reply::Handling, topic::text};

/// What Kafka says to all requests about ACLs.
pub(in crate::api) const NO_AUTHORIZER: &str = "No Authorizer is configured.";

/// Which ACLs are meant.
pub(in crate::api) const FILTER: &[Field] = &[
    field("resource_type_filter", Kind::Int8),
    field("resource_name_filter", Kind::String).nullable_since(0),
    field("pattern_type_filter", Kind::Int8),
    field("principal_filter", Kind::String).nullable_since(0),
    field("host_filter", Kind::String).nullable_since(0),
    field("operation", Kind::Int8),
    field("permission_type", Kind::Int8),
];

pub(in crate::api) static REQUEST: Shape = Shape { flexible_since: 2, fields: FILTER };

/// Answers at once.
pub(in crate::api) fn handle(context: &RequestContext, _: DescribeAclsRequest) -> Handling {
    let answer = DescribeAclsResponse::default()
        .with_error_code(ResponseError::SecurityDisabled.code())
        .with_error_message(Some(text(NO_AUTHORIZER)));
    Handling::ready(&answer, context.version)
}

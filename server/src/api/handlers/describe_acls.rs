//! DescribeAcls (KIP-140, KIP-290): lists the ACLs that a filter matches. The other ACL handlers share its parsing.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        DescribeAclsRequest, DescribeAclsResponse,
        delete_acls_request::DeleteAclsFilter,
        describe_acls_response::{AclDescription, DescribeAclsResource},
    },
};
use tidemark_wire::shape::{Field, Kind, Shape, field};

use crate::{
    api::{
        context::RequestContext,
        reply::HandlerAction,
        resource::{ResourceError, code_and_message},
        topic::text,
    },
    metadata::{Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, ResourceType},
};

/// In a filter, this code matches every value.
const ANY: i8 = 1;
/// In a filter, this pattern type selects all ACLs that apply to the name.
const MATCH: i8 = 2;

/// The fields of a filter.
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

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeAclsRequest) -> HandlerAction {
    let resources = describe(context, request);
    let (code, message) = code_and_message(&resources);
    let response = DescribeAclsResponse::default().with_error_code(code).with_error_message(message);
    HandlerAction::ready(&response.with_resources(resources.unwrap_or_default()), context.version)
}

fn describe(
    context: &RequestContext,
    request: DescribeAclsRequest,
) -> Result<Vec<DescribeAclsResource>, ResourceError> {
    let reach = check_access(context, Operation::Describe)?;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let (filter, image) = (parse_filter(&filter)?, context.broker.controller.image());
    let sees = |acl: &Acl| reach == Reach::Cluster || context.sees_tenants_acl(&image, acl);
    let acls: Vec<&Acl> = image.acls().iter().filter(|acl| filter.matches(acl) && sees(acl)).collect();
    let by_resource =
        acls.chunk_by(|a, b| (a.resource_type, a.pattern_type, &a.name) == (b.resource_type, b.pattern_type, &b.name));
    Ok(by_resource.filter_map(resource).collect())
}

fn resource(acls: &[&Acl]) -> Option<DescribeAclsResource> {
    let descriptions = acls.iter().map(|acl| {
        AclDescription::default()
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation as i8)
            .with_permission_type(acl.permission as i8)
    });
    acls.first().map(|first| {
        DescribeAclsResource::default()
            .with_resource_type(first.resource_type as i8)
            .with_resource_name(text(&first.name))
            .with_pattern_type(first.pattern_type as i8)
            .with_acls(descriptions.collect())
    })
}

/// The ACLs with which a client may work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Cluster,
    /// Those of the tenants that it administers.
    Tenant,
}

/// Requires that ACLs are on, and that the client has this permission on the cluster or administers a tenant.
pub(super) fn check_access(context: &RequestContext, operation: Operation) -> Result<Reach, ResourceError> {
    if context.broker.config.authorizer.is_none() {
        return Err(ResourceError::new(ResponseError::SecurityDisabled, "No Authorizer is configured."));
    }
    if context.is_administrator(&context.broker.controller.image()) && !context.may_on_cluster(operation) {
        return Ok(Reach::Tenant);
    }
    context.authorize_cluster(operation)?;
    Ok(Reach::Cluster)
}

pub(super) fn parse_filter(filter: &DeleteAclsFilter) -> Result<AclFilter, ResourceError> {
    Ok(AclFilter {
        resource_type: decode_or_any("resource type", filter.resource_type_filter, ResourceType::from_code)?,
        pattern: match filter.pattern_type_filter {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Exact(decode("pattern type", code, PatternType::from_code)?),
        },
        name: filter.resource_name_filter.as_deref().map(str::to_owned),
        principal: filter.principal_filter.as_deref().map(str::to_owned),
        host: filter.host_filter.as_deref().map(str::to_owned),
        operation: decode_or_any("operation", filter.operation, Operation::from_code)?,
        permission: decode_or_any("permission type", filter.permission_type, Permission::from_code)?,
    })
}

pub(super) fn decode<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, ResourceError> {
    from_code(code).ok_or_else(|| {
        ResourceError::new(ResponseError::InvalidRequest, format!("{code} is not a valid {field} for an ACL."))
    })
}

fn decode_or_any<T>(field: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<Option<T>, ResourceError> {
    (code != ANY).then(|| decode(field, code, from_code)).transpose()
}

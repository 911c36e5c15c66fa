//! CreateAcls (KIP-140): adds ACLs. Adding one that already exists succeeds.

use kafka_protocol::{
    error::ResponseError,
    messages::{
        CreateAclsRequest, CreateAclsResponse, create_acls_request::AclCreation,
        create_acls_response::AclCreationResult,
    },
};
use tidemark_wire::shape::{Kind, Shape, field};

use super::describe_acls::{Reach, check_access, decode};
use crate::{
    api::{
        context::RequestContext,
        propagation,
        reply::HandlerAction,
        resource::{ResourceError, code_and_message},
    },
    metadata::{Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType},
};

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

/// The longest resource name, principal or host.
const TEXT_BYTES_MAX: usize = 4096;

pub(in crate::api) fn handle(context: &RequestContext, request: CreateAclsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let acls: Vec<_> = request.creations.iter().map(parse).collect();
        let outcome = create(&context, &acls).await;
        let results = acls.into_iter().map(|acl| {
            let (code, message) = code_and_message(&outcome.clone().and(acl));
            AclCreationResult::default().with_error_code(code).with_error_message(message)
        });
        CreateAclsResponse::default().with_results(results.collect())
    })
}

/// Commits the valid ACLs. The returned error applies to all of them.
async fn create(context: &RequestContext, acls: &[Result<Acl, ResourceError>]) -> Result<(), ResourceError> {
    if check_access(context, Operation::Alter)? == Reach::Tenant {
        let image = context.broker.controller.image();
        acls.iter().flatten().try_for_each(|acl| context.check_tenants_acl(&image, acl))?;
    }
    propagation::check_upgraded(&context.broker).await?;
    let valid = acls.iter().flatten().cloned().collect();
    for acl in context.broker.controller.create_acls(valid).await? {
        context.audit("ACL created", acl);
    }
    propagation::await_all_brokers(&context.broker).await;
    Ok(())
}

fn parse(creation: &AclCreation) -> Result<Acl, ResourceError> {
    let acl = Acl {
        resource_type: decode("resource type", creation.resource_type, ResourceType::from_code)?,
        pattern_type: decode("pattern type", creation.resource_pattern_type, PatternType::from_code)?,
        name: creation.resource_name.to_string(),
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: decode("operation", creation.operation, Operation::from_code)?,
        permission: decode("permission type", creation.permission_type, Permission::from_code)?,
    };
    let problem = if [&acl.name, &acl.principal, &acl.host].iter().any(|text| text.len() > TEXT_BYTES_MAX) {
        format!("The resource name, principal and host may each have at most {TEXT_BYTES_MAX} bytes.")
    } else if acl.name.is_empty() {
        "The resource name must not be empty. Use * for all resources.".to_owned()
    } else if acl.resource_type == ResourceType::Cluster && acl.name != CLUSTER_NAME {
        format!("The name of the cluster resource must be {CLUSTER_NAME}.")
    } else if !acl.principal.contains(':') {
        format!("The principal {0} has no type. Write User:{0}.", acl.principal)
    } else {
        return Ok(acl);
    };
    Err(ResourceError::new(ResponseError::InvalidRequest, problem))
}

//! DeleteAcls (KIP-140): deletes the ACLs that filters match, and lists them.

use kafka_protocol::messages::{
    DeleteAclsRequest, DeleteAclsResponse,
    delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl},
};
use tidemark_wire::shape::{Kind, Shape, field};

use super::describe_acls::{FILTER, Reach, check_access, parse_filter};
use crate::{
    api::{
        context::RequestContext,
        propagation,
        reply::HandlerAction,
        resource::{ResourceError, code_and_message},
    },
    metadata::{Acl, AclFilter, Image, Operation},
};

pub(in crate::api) static REQUEST: Shape =
    Shape { flexible_since: 2, fields: &[field("filters", Kind::Array(FILTER))] };

pub(in crate::api) fn handle(context: &RequestContext, request: DeleteAclsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::decided(context.version, async move {
        let filters: Vec<_> = request.filters.iter().map(parse_filter).collect();
        let mut deleted = delete(&context, &filters).await.map(Vec::into_iter);
        let results = filters.into_iter().map(|filter| {
            let matched = match &mut deleted {
                Ok(deleted) => filter.map(|_| deleted.next().unwrap_or_default()),
                Err(error) => Err(error.clone()),
            };
            let (code, message) = code_and_message(&matched);
            let acls = matched.into_iter().flatten().map(matching_acl).collect();
            DeleteAclsFilterResult::default().with_error_code(code).with_error_message(message).with_matching_acls(acls)
        });
        DeleteAclsResponse::default().with_filter_results(results.collect())
    })
}

/// Returns the deleted ACLs of each valid filter.
async fn delete(
    context: &RequestContext,
    filters: &[Result<AclFilter, ResourceError>],
) -> Result<Vec<Vec<Acl>>, ResourceError> {
    let reach = check_access(context, Operation::Alter)?;
    let valid: Vec<_> = filters.iter().flatten().cloned().collect();
    let may_delete =
        |image: &Image, acl: &Acl| reach == Reach::Cluster || context.check_tenants_acl(image, acl).is_ok();
    let deleted = context.broker.controller.delete_acls_among(&valid, &may_delete).await?;
    deleted.iter().flatten().for_each(|acl| context.audit("ACL deleted", acl));
    propagation::await_all_brokers(&context.broker).await;
    Ok(deleted)
}

fn matching_acl(acl: Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type as i8)
        .with_resource_name(acl.name.into())
        .with_pattern_type(acl.pattern_type as i8)
        .with_principal(acl.principal.into())
        .with_host(acl.host.into())
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}

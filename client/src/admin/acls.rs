//! Lists, creates and deletes ACLs.

use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, create_acls_request::AclCreation,
    delete_acls_request::DeleteAclsFilter,
};

use super::{
    Acl, AclFilter, AclOperation, AclPermission, Admin, PatternType, ResourceType, admin::left_out, outcome, text,
};
use crate::{ClientError, KafkaError, error::Subject};

/// The code that matches any value in a filter.
const ANY: i8 = 1;

impl Admin {
    /// Returns the ACLs that match the filter, sorted.
    ///
    /// # Errors
    /// The cluster has no authorizer, the caller may not describe the cluster, or the request fails.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        let filter = encode_filter(filter);
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(filter.resource_type_filter)
            .with_resource_name_filter(filter.resource_name_filter)
            .with_pattern_type_filter(filter.pattern_type_filter)
            .with_principal_filter(filter.principal_filter)
            .with_host_filter(filter.host_filter)
            .with_operation(filter.operation)
            .with_permission_type(filter.permission_type);
        let response = self.query(&request).await?;
        let mut acls = Vec::new();
        for resource in outcome(response.error_code, response.error_message, response.resources).map_err(acl_error)? {
            acls.extend(resource.acls.iter().map(|acl| Acl {
                resource_type: ResourceType::from_code(resource.resource_type),
                name: resource.resource_name.to_string(),
                pattern: PatternType::from_code(resource.pattern_type),
                principal: acl.principal.to_string(),
                host: acl.host.to_string(),
                operation: AclOperation::from_code(acl.operation),
                permission: AclPermission::from_code(acl.permission_type),
            }));
        }
        acls.sort();
        Ok(acls)
    }

    /// Creates ACLs in one request. Creating an ACL that exists is not an error.
    ///
    /// # Errors
    /// The first ACL that was rejected. The others may have been created.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), ClientError> {
        let creation = |acl: &Acl| {
            AclCreation::default()
                .with_resource_type(acl.resource_type.code())
                .with_resource_name(text(&acl.name))
                .with_resource_pattern_type(acl.pattern.code())
                .with_principal(text(&acl.principal))
                .with_host(text(&acl.host))
                .with_operation(acl.operation.code())
                .with_permission_type(acl.permission.code())
        };
        let request = CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect());
        let results = self.command(|_| request.clone()).await?.results;
        if results.len() < acls.len() {
            return Err(acl_error(left_out()));
        }
        results
            .into_iter()
            .try_for_each(|result| outcome(result.error_code, result.error_message, ()))
            .map_err(acl_error)
    }

    /// Deletes the ACLs that match any of the filters, and returns them sorted.
    ///
    /// # Errors
    /// The first filter that was rejected. The others may have been applied.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Acl>, ClientError> {
        let request = DeleteAclsRequest::default().with_filters(filters.iter().map(encode_filter).collect());
        let mut deleted = Vec::new();
        for result in self.command(|_| request.clone()).await?.filter_results {
            for acl in outcome(result.error_code, result.error_message, result.matching_acls).map_err(acl_error)? {
                outcome(acl.error_code, acl.error_message, ()).map_err(acl_error)?;
                deleted.push(Acl {
                    resource_type: ResourceType::from_code(acl.resource_type),
                    name: acl.resource_name.to_string(),
                    pattern: PatternType::from_code(acl.pattern_type),
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: AclOperation::from_code(acl.operation),
                    permission: AclPermission::from_code(acl.permission_type),
                });
            }
        }
        deleted.sort();
        deleted.dedup();
        Ok(deleted)
    }
}

fn encode_filter(filter: &AclFilter) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(filter.resource_type.map_or(ANY, ResourceType::code))
        .with_resource_name_filter(filter.name.as_deref().map(text))
        .with_pattern_type_filter(filter.pattern.map_or(ANY, PatternType::code))
        .with_principal_filter(filter.principal.as_deref().map(text))
        .with_host_filter(filter.host.as_deref().map(text))
        .with_operation(filter.operation.map_or(ANY, AclOperation::code))
        .with_permission_type(filter.permission.map_or(ANY, AclPermission::code))
}

fn acl_error(error: KafkaError) -> ClientError {
    ClientError::kafka(Subject::Named("ACLs".to_owned()), error)
}

//! The permission checks that handlers call. `auth` evaluates the ACLs.
//!
//! A handler checks a permission before it looks whether the resource exists, so that a denial reveals nothing.
//! Without an authorizer, every check passes, except for the principals that `confinement` rules.

use std::fmt::Display;

use kafka_protocol::error::ResponseError;
use tidemark_wire::own_topics::is_protected;

use super::{confinement::is_shown_to_core, context::RequestContext};
use crate::{
    auth::{LinkRole, Permissions, audit},
    group::TopicFilter,
    metadata::{CLUSTER_NAME, Operation, ResourceType},
};

/// The value of an authorized-operations field that the client did not request.
pub(super) const OPERATIONS_NOT_REQUESTED: i32 = i32::MIN;

impl RequestContext {
    /// Requires a permission on a topic. Like all `authorize` functions, this writes a denial to the audit log.
    pub(super) fn authorize_topic(&self, operation: Operation, name: &str) -> Result<(), ResponseError> {
        self.authorize(operation, ResourceType::Topic, name, ResponseError::TopicAuthorizationFailed)
    }

    /// Requires a permission on a consumer group.
    pub(super) fn authorize_group(&self, operation: Operation, id: &str) -> Result<(), ResponseError> {
        self.authorize(operation, ResourceType::Group, id, ResponseError::GroupAuthorizationFailed)
    }

    /// Requires a permission on a transactional id.
    pub(super) fn authorize_transaction(&self, operation: Operation, id: &str) -> Result<(), ResponseError> {
        self.authorize(operation, ResourceType::TransactionalId, id, ResponseError::TransactionalIdAuthorizationFailed)
    }

    /// Requires a permission on the cluster.
    pub(super) fn authorize_cluster(&self, operation: Operation) -> Result<(), ResponseError> {
        self.authorize(operation, ResourceType::Cluster, CLUSTER_NAME, ResponseError::ClusterAuthorizationFailed)
    }

    /// Requires a permission on either the cluster or the topic, as creating and deleting topics do.
    pub(super) fn authorize_cluster_or_topic(&self, operation: Operation, name: &str) -> Result<(), ResponseError> {
        if self.may_on_cluster(operation) && !is_protected(name) {
            Ok(())
        } else {
            self.authorize_topic(operation, name)
        }
    }

    fn authorize(
        &self,
        operation: Operation,
        resource: ResourceType,
        name: &str,
        denial: ResponseError,
    ) -> Result<(), ResponseError> {
        if self.may(operation, resource, name) {
            return Ok(());
        }
        audit::denied(&self.connection.principal, self.connection.peer, operation, resource, name);
        Err(denial)
    }

    /// Checks a permission without logging a denial. Use it to filter a list, or for the first of two alternatives.
    pub(super) fn may(&self, operation: Operation, resource: ResourceType, name: &str) -> bool {
        match self.connection.principal.link_role() {
            Some(role) => self.may_over_link(role, operation, resource, name),
            None => self.check(|permissions| permissions.allows(operation, resource, name)),
        }
    }

    pub(super) fn may_on_cluster(&self, operation: Operation) -> bool {
        self.may(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    pub(super) fn may_read_topic(&self, name: &str) -> bool {
        self.may(Operation::Read, ResourceType::Topic, name)
    }

    pub(super) fn may_describe_topic(&self, name: &str) -> bool {
        self.may(Operation::Describe, ResourceType::Topic, name)
    }

    pub(super) fn may_write_any_topic(&self) -> bool {
        match self.connection.principal.link_role() {
            Some(role) => role != LinkRole::CoreReader,
            None => self.check(|permissions| permissions.allows_any_topic(Operation::Write)),
        }
    }

    /// Whether every check passes.
    pub(super) fn may_do_anything(&self) -> bool {
        self.broker.config.authorizer.is_none() && self.connection.principal.link_role().is_none()
    }

    fn check(&self, check: impl FnOnce(&Permissions<'_>) -> bool) -> bool {
        self.broker.config.authorizer.as_ref().is_none_or(|authorizer| {
            let image = self.broker.controller.image();
            check(&authorizer.permissions_in(&image, &self.connection.principal, self.connection.peer))
        })
    }

    /// The topics that this client may find with a regular expression, or `None` for all.
    pub(super) fn describable_topics(&self) -> Option<TopicFilter> {
        if let Some(role) = self.connection.principal.link_role() {
            let applied = self.broker.controller.image_handle().applied();
            return Some(TopicFilter::new(applied, move |name| role != LinkRole::Edge && is_shown_to_core(name)));
        }
        let authorizer = self.broker.config.authorizer.clone()?;
        let image = self.broker.controller.image_handle().clone();
        let (principal, address) = (self.connection.principal.clone(), self.connection.peer);
        Some(TopicFilter::new(image.applied(), move |name| {
            authorizer.permissions_in(&image.load(), &principal, address).allows(
                Operation::Describe,
                ResourceType::Topic,
                name,
            )
        }))
    }

    /// The bit field of all operations that the client may perform on a topic or a consumer group (KIP-430).
    pub(super) fn authorized_operations(&self, resource: ResourceType, name: &str) -> i32 {
        use Operation::{
            Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite, Read, Write,
        };
        let operations: &[Operation] = match resource {
            ResourceType::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            ResourceType::Cluster => {
                &[Create, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite, Alter, Describe]
            }
            ResourceType::Group => &[Read, Describe, Delete, DescribeConfigs, AlterConfigs],
            _ => &[],
        };
        let allowed = operations.iter().filter(|operation| self.may(**operation, resource, name));
        allowed.fold(0, |bits, operation| bits | 1 << *operation as u8)
    }

    /// The same bit field for the cluster. It is empty unless the client may describe the cluster.
    pub(super) fn authorized_cluster_operations(&self) -> i32 {
        match self.may_on_cluster(Operation::Describe) {
            true => self.authorized_operations(ResourceType::Cluster, CLUSTER_NAME),
            false => 0,
        }
    }

    /// Writes a change that this client made to the audit log.
    pub(super) fn audit(&self, event: &'static str, subject: impl Display) {
        audit::changed(&self.connection.principal, self.connection.peer, event, &subject);
    }
}

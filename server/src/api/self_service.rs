//! What a user may change without a permission on the cluster: its own password and, as the administrator of a tenant, the
//! tenant's users and their ACLs.

use kafka_protocol::error::ResponseError;
use tidemark_wire::tenancy::RETENTION_KEYS;

use super::{context::RequestContext, resource::ResourceError};
use crate::metadata::{Acl, Image, Operation, Tenant};

impl RequestContext {
    fn administered<'a>(&self, image: &'a Image) -> Vec<&'a Tenant> {
        let principal = &self.connection.principal;
        let all = image.tenants().administered_by(principal.name()).map(|tenant| &**tenant);
        all.filter(|tenant| principal.is_named_user() && tenant.tenancy.is_enabled).collect()
    }

    /// Whether the client administers a tenant.
    pub(super) fn is_administrator(&self, image: &Image) -> bool {
        !self.administered(image).is_empty()
    }

    /// Whether a user with a password is the client itself.
    pub(super) fn is_own_user(&self, image: &Image, user: &str) -> bool {
        let principal = &self.connection.principal;
        principal.is_named_user() && principal.name() == user && image.user_entries().contains_key(user)
    }

    /// Whether the client may create, change and delete a user. It must not take over a name that has rights elsewhere.
    pub(super) fn manages_user(&self, image: &Image, user: &str) -> bool {
        let tenants = image.tenants();
        let Some(tenant) = tenants.with_prefix_of(user) else { return false };
        let principal = format!("User:{user}");
        let is_unused = || {
            !image.user_entries().contains_key(user)
                && image.acls().by_principal().of(&principal).all(|acl| tenant.contains(acl))
        };
        self.administered(image).iter().any(|own| own.name == tenant.name)
            && self.broker.config.authorizer.as_ref().is_some_and(|own| !own.super_users.contains(&principal))
            && tenants.of_user(user).all(|other| other.name == tenant.name)
            && (tenants.is_member(user) || is_unused())
    }

    /// Returns the denial for a user that the client does not manage.
    pub(super) fn foreign_user(&self, image: &Image) -> ResourceError {
        let denial = ResponseError::ClusterAuthorizationFailed;
        let Some(tenant) = self.administered(image).pop() else { return denial.into() };
        let why = format!(
            "An administrator of the tenant {0} manages only users whose names begin with `{0}.`, and only if the name had no \
             password and no other rights before.",
            tenant.name
        );
        ResourceError::new(denial, why)
    }

    /// Checks that the client, as an administrator, may create or delete an ACL.
    pub(super) fn check_tenants_acl(&self, image: &Image, acl: &Acl) -> Result<(), ResourceError> {
        let user = acl.principal.strip_prefix("User:").filter(|user| image.tenants().is_member(user));
        let why = match user
            .filter(|user| self.manages_user(image, user))
            .and_then(|user| image.tenants().with_prefix_of(user))
        {
            Some(tenant) if tenant.may_grant(acl) => return Ok(()),
            Some(tenant) => format!(
                "The tenant {0} does not have {1:?} on {2} itself. Its own topics, groups and transactional ids begin with `{0}.`.",
                tenant.name, acl.operation, acl.name
            ),
            None => format!("{} is no user of your tenant. `tidemark user list` shows them.", acl.principal),
        };
        Err(ResourceError::new(ResponseError::ClusterAuthorizationFailed, why))
    }

    /// Whether the client, as an administrator, may see an ACL.
    pub(super) fn sees_tenants_acl(&self, image: &Image, acl: &Acl) -> bool {
        let Some(user) = acl.principal.strip_prefix("User:") else { return false };
        let is_its_user = |tenant: &Tenant| image.tenants().of_user(user).any(|own| own.name == tenant.name);
        self.administered(image).into_iter().any(|tenant| is_its_user(tenant) && tenant.contains(acl))
    }

    /// Refuses a tenant's user any change of its devices' topics but that of their retention.
    pub(super) fn confine_tenants_settings<'a>(
        &self,
        topic: &str,
        mut keys: impl Iterator<Item = &'a str>,
    ) -> Result<(), ResourceError> {
        let image = self.broker.controller.image();
        let Some(tenant) = image.tenants().owner_of_topic(topic).filter(|tenant| tenant.tenancy.sets_retention) else {
            return Ok(());
        };
        let is_of_devices = tenant.parts.iter().any(|part| !part.is_prefix && part.name == topic);
        let principal = &self.connection.principal;
        let is_its_user =
            principal.is_named_user() && image.tenants().of_user(principal.name()).any(|own| own.name == tenant.name);
        if !is_of_devices || !is_its_user || self.may_on_cluster(Operation::AlterConfigs) {
            return Ok(());
        }
        keys.find(|key| !RETENTION_KEYS.contains(key)).map_or(Ok(()), |key| {
            let why = format!(
                "A tenant may change only retention.ms and retention.bytes of its devices' topics, and not {key}."
            );
            Err(ResourceError::new(ResponseError::PolicyViolation, why))
        })
    }
}

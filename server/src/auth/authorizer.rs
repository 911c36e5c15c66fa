//! Decides from the ACLs whether a client may perform an operation, by the rules of Kafka's `StandardAuthorizer`.

use std::{collections::BTreeSet, net::IpAddr};

use tidemark_wire::own_topics::is_protected;

use super::Principal;
use crate::metadata::{
    Acl, AclIndex, AclsByPrincipal, CLUSTER_NAME, Image, Operation, PatternType, Permission, ResourceType, Tenants,
    WILDCARD,
};

/// As the principal of an ACL, this matches every user.
const ALL_USERS: &str = "User:*";
/// No topic name contains this character. After a prefix, it stands for the names that no more specific ACL covers.
const OTHER_NAMES: &str = "\0";

/// The settings of the authorizer. The ACLs themselves are in the metadata.
#[derive(Debug, Clone, Default)]
pub struct Authorizer {
    /// `super.users`: the principals to which ACLs do not apply.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`: whether a resource that no ACL covers is open to all clients.
    pub allow_if_no_acl: bool,
}

impl Authorizer {
    /// The permissions that these ACLs give to one client.
    pub fn permissions<'a>(&'a self, acls: &'a AclIndex, principal: &'a Principal, address: IpAddr) -> Permissions<'a> {
        Permissions { authorizer: self, acls, principal, address: address.to_canonical(), tenants: None }
    }

    /// The permissions of one client in a cluster, where a disabled tenant also takes them away.
    #[doc(hidden)]
    pub fn permissions_in<'a>(
        &'a self,
        image: &'a Image,
        principal: &'a Principal,
        address: IpAddr,
    ) -> Permissions<'a> {
        let tenants = Some(image.tenants()).filter(|tenants| !tenants.is_empty());
        Permissions { tenants, ..self.permissions(image.acls(), principal, address) }
    }
}

/// The permissions of one client under one set of ACLs.
#[derive(Debug)]
pub struct Permissions<'a> {
    authorizer: &'a Authorizer,
    acls: &'a AclIndex,
    principal: &'a Principal,
    address: IpAddr,
    tenants: Option<&'a Tenants>,
}

impl Permissions<'_> {
    /// Whether the client may perform the operation on this resource. A Deny takes precedence over every Allow.
    pub fn allows(&self, operation: Operation, resource_type: ResourceType, name: &str) -> bool {
        if self.is_super_user() {
            return true;
        }
        if self.is_disabled(resource_type, name) {
            return false;
        }
        if resource_type == ResourceType::Topic && is_protected(name) {
            // An ACL on `*` must not reveal keys and password hashes.
            return self.allows(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
        }
        let (mut is_covered, mut is_allowed) = (false, false);
        for acls in self.acls.covering(resource_type, name) {
            is_covered = true;
            for acl in self.applicable(acls, operation) {
                match acl.permission {
                    Permission::Deny => return false,
                    Permission::Allow => is_allowed = true,
                }
            }
        }
        is_allowed || (!is_covered && self.authorizer.allow_if_no_acl)
    }

    /// A user who has a further tenant keeps that one.
    fn is_disabled(&self, resource_type: ResourceType, name: &str) -> bool {
        let user = self.principal.name();
        self.tenants.is_some_and(|tenants| {
            let mut disabled = tenants.of_user(user).filter(|tenant| !tenant.tenancy.is_enabled);
            disabled.any(|tenant| tenant.owns(resource_type, name) || tenants.locks_out(user))
        })
    }

    fn is_super_user(&self) -> bool {
        self.principal.is_broker() || self.authorizer.super_users.contains(self.principal.as_str())
    }

    /// Decides by the ACLs on those MQTT filters that `applies` selects, if there are any. It gets each filter, and whether
    /// its ACL allows. A Deny on the topic of the messages also takes precedence.
    pub fn by_filters(&self, operation: Operation, topic: &str, applies: &dyn Fn(&str, bool) -> bool) -> Option<bool> {
        let (all, allows) = (self.acls.by_principal(), |acl: &Acl| acl.permission == Permission::Allow);
        let own = all.on_filters(self.principal.as_str()).chain(all.on_filters(ALL_USERS));
        let selected = own.filter(|(acl, filter)| {
            includes(acl, operation) && self.is_from(&acl.host) && applies(filter, allows(acl))
        });
        let is_allowed = selected.map(|(acl, _)| allows(acl)).min()?;
        let mut of_topic =
            self.acls.covering(ResourceType::Topic, topic).flat_map(|acls| self.applicable(acls, operation));
        Some(self.is_super_user() || (is_allowed && of_topic.all(allows)))
    }

    /// Whether the client may perform the operation on at least one topic, existing or not (KIP-679).
    pub fn allows_any_topic(&self, operation: Operation) -> bool {
        let allows = |name: &str| self.allows(operation, ResourceType::Topic, name);
        let own = self.applicable(self.acls.by_principal(), operation);
        allows(OTHER_NAMES)
            || own.filter(|acl| acl.resource_type == ResourceType::Topic && acl.mqtt_filter().is_none()).any(|acl| {
                match acl.pattern_type {
                    PatternType::Literal => allows(&acl.name),
                    PatternType::Prefixed => allows(&format!("{}{OTHER_NAMES}", acl.name)),
                }
            })
    }

    /// Selects the ACLs that apply to this client and this operation.
    fn applicable<'b>(&'b self, acls: &'b AclsByPrincipal, operation: Operation) -> impl Iterator<Item = &'b Acl> {
        let own = acls.of(self.principal.as_str()).chain(acls.of(ALL_USERS));
        own.filter(move |acl| includes(acl, operation) && self.is_from(&acl.host))
    }

    /// Compares addresses instead of text, because Java writes `::1` as `0:0:0:0:0:0:0:1`.
    fn is_from(&self, host: &str) -> bool {
        host == WILDCARD || host.parse::<IpAddr>().is_ok_and(|host| host.to_canonical() == self.address)
    }
}

/// Whether the ACL is about this operation. Only an Allow implies other operations.
fn includes(acl: &Acl, operation: Operation) -> bool {
    use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
    match (acl.operation, operation) {
        (All, _) => true,
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
            acl.permission == Permission::Allow
        }
        (own, _) => own == operation,
    }
}

#[cfg(test)]
mod tests;

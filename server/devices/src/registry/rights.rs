//! Turns the parts of a tenant into the ACLs of its administrators.

use tidemark_client::{
    admin::{Acl, AclFilter, AclOperation, AclPermission, PatternType, ResourceType},
    wire::tenancy::{DEAD_LETTER_PREFIX, Kind, Part, Right, Tenancy},
};

use super::{Registry, possible_parts_of_devices};
use crate::error::Result;

pub(crate) fn resource_type(kind: Kind) -> ResourceType {
    match kind {
        Kind::Topic => ResourceType::Topic,
        Kind::Group => ResourceType::Group,
        Kind::TransactionalId => ResourceType::TransactionalId,
    }
}

fn acl(user: &str, part: &Part, right: Right) -> Acl {
    Acl {
        resource_type: resource_type(part.kind),
        name: part.name.clone(),
        pattern: if part.is_prefix { PatternType::Prefixed } else { PatternType::Literal },
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: match right {
            Right::All => AclOperation::All,
            Right::Read => AclOperation::Read,
            Right::Write => AclOperation::Write,
            Right::DescribeConfigs => AclOperation::DescribeConfigs,
            Right::AlterConfigs => AclOperation::AlterConfigs,
        },
        permission: AclPermission::Allow,
    }
}

fn acls_of(user: &str, parts: &[Part]) -> Vec<Acl> {
    parts.iter().flat_map(|part| part.rights.iter().map(move |right| acl(user, part, *right))).collect()
}

impl Registry {
    /// Gives the administrators their ACLs. Below level 3, no limit would cover the topics for dead letters.
    pub async fn grant_rights(&self, tenancy: &Tenancy) -> Result {
        let broker = &self.cluster.broker;
        let mut parts = tenancy.parts();
        parts.retain(|part| broker.has_ownership() || !part.name.starts_with(DEAD_LETTER_PREFIX));
        let acls = Vec::from_iter(tenancy.administrators.iter().flat_map(|user| acls_of(user, &parts)));
        if !acls.is_empty() && broker.has_acls() {
            self.cluster.client.admin().create_acls(&acls).await?;
        }
        Ok(())
    }

    /// Takes away all ACLs that these users may have got as administrators.
    pub async fn revoke_rights(&self, tenancy: &Tenancy, users: &[String]) -> Result {
        // A tenant has had no sites while its only edge had a clash.
        let of_devices = possible_parts_of_devices(&Tenancy { sets_retention: true, ..tenancy.clone() });
        let parts = [tenancy.prefixes(), of_devices].concat();
        let acls = users.iter().flat_map(|user| acls_of(user, &parts));
        self.delete_acls(acls.map(|acl| AclFilter::from(&acl)).collect()).await
    }

    /// Takes away whatever these users may do with these parts.
    pub(super) async fn revoke_parts(&self, parts: &[Part], users: &[String]) -> Result {
        let acls = users.iter().flat_map(|user| parts.iter().map(move |part| acl(user, part, Right::All)));
        self.delete_acls(acls.map(|acl| AclFilter { operation: None, host: None, ..AclFilter::from(&acl) }).collect())
            .await
    }

    async fn delete_acls(&self, filters: Vec<AclFilter>) -> Result {
        if !filters.is_empty() && self.cluster.broker.has_acls() {
            self.cluster.client.admin().delete_acls(&filters).await?;
        }
        Ok(())
    }

    /// Gives the administrators of a tenant from an earlier release the ACLs that it lacked: those for its queues and its
    /// dead letters. A user whose ACLs an operator has removed gets none.
    pub(super) async fn add_new_rights(&self, tenancy: &Tenancy) -> Result {
        if !self.cluster.broker.has_acls() {
            return Ok(());
        }
        let admin = self.cluster.client.admin();
        let (new, old): (Vec<_>, Vec<_>) = tenancy.parts().into_iter().partition(|part| match part.kind {
            Kind::Group => part.name.starts_with(&tenancy.device_prefix),
            _ => part.name.starts_with(DEAD_LETTER_PREFIX),
        });
        for user in &tenancy.administrators {
            let Some(first) = acls_of(user, &old).into_iter().next() else { continue };
            if !admin.describe_acls(&AclFilter::from(&first)).await?.is_empty() {
                admin.create_acls(&acls_of(user, &new)).await?;
            }
        }
        Ok(())
    }
}

//! Commits the changes of tenants and of their members, and ends logins.

use std::collections::BTreeSet;

use tidemark_wire::tenancy::Tenancy;

use super::{
    Controller,
    ControllerError::{self, PolicyViolation},
    security::ENTRIES_MAX,
};
use crate::metadata::{EntityType, Image, MetadataRecord, SecurityRecord, TenantRecord};

/// With these limits, a cluster has room for the users of 1,000 tenants and the ACLs of 100.
const MEMBERS_MAX: usize = 100;
const MEMBERS_ACLS_MAX: usize = 1000;

#[doc(hidden)]
impl Controller {
    /// Ends all logins of a user.
    pub async fn log_out(&self, user: &str) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        // The marks of users without a password are never removed.
        if image.tenants().login_mark(user) == 0 && image.tenants().login_marks() >= 2 * ENTRIES_MAX {
            return Err(PolicyViolation("Too many users have been logged out. Deny this one with an ACL.".into()));
        }
        self.commit(&[self.new_mark(user)]).await
    }

    /// Adds or changes a tenant. Whoever loses it must log in again, so that nothing goes on with earlier rights.
    pub async fn set_tenant(&self, tenancy: Tenancy) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let before = image.tenants().get(&tenancy.name).map(|tenant| &tenant.tenancy);
        if before == Some(&tenancy) {
            return Ok(());
        }
        let is_disabling = !tenancy.is_enabled && before.is_none_or(|before| before.is_enabled);
        let former = before.into_iter().flat_map(|before| &before.administrators);
        let mut ending = BTreeSet::from_iter(former.filter(|user| !tenancy.administrators.contains(user)));
        if is_disabling {
            ending.extend(image.tenants().members_of(&tenancy.name).chain(&tenancy.administrators));
        }
        let mut records = Vec::from_iter(ending.into_iter().map(|user| self.new_mark(user)));
        records.push(MetadataRecord::Tenant(TenantRecord::Set(Box::new(tenancy))));
        self.commit(&records).await
    }

    /// Removes a tenant with its members, if it exists.
    pub async fn remove_tenant(&self, name: &str) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let Some(tenant) = image.tenants().get(name) else { return Ok(()) };
        let others = tenant.tenancy.administrators.iter().filter(|user| !image.tenants().is_member(user));
        let mut records = Vec::from_iter(others.map(|user| self.new_mark(user)));
        for user in image.tenants().members_of(name) {
            for &mechanism in image.user_entries().get(user).into_iter().flat_map(|all| all.keys()) {
                let removal = SecurityRecord::Credential { user: user.clone(), mechanism, credential: None };
                records.push(MetadataRecord::Security(removal));
            }
            records.extend(end_of_user(&image, user, true));
        }
        records.push(MetadataRecord::Tenant(TenantRecord::Remove(name.to_owned())));
        self.commit(&records).await
    }

    /// Returns what goes with the first credentials of these users.
    ///
    /// The mark shows a broker that has missed a deletion that the name now belongs to somebody else.
    pub(super) fn beginning_of_users(
        &self,
        image: &Image,
        users: &BTreeSet<String>,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let mut records = Vec::new();
        for user in users {
            records.push(self.new_mark(user));
            let Some(tenant) = image.tenants().with_prefix_of(user) else { continue };
            let prefix = format!("{}.", tenant.name);
            let new =
                users.range(prefix.clone()..).take_while(|other| other.starts_with(&prefix)).take(MEMBERS_MAX + 1);
            if image.tenants().members_of(&tenant.name).chain(new).count() > MEMBERS_MAX {
                let why = format!("The tenant {} may have {MEMBERS_MAX} users. Delete one first.", tenant.name);
                return Err(PolicyViolation(why));
            }
            records.push(MetadataRecord::Tenant(TenantRecord::Member(user.clone(), true)));
        }
        records.retain(|record| image.allows_record(record));
        Ok(records)
    }

    fn new_mark(&self, user: &str) -> MetadataRecord {
        MetadataRecord::Tenant(TenantRecord::LoginMark(user.to_owned(), (self.random.u64() | 1).cast_signed()))
    }
}

/// Returns what goes with a user's last credential. A member leaves nothing for the next user with its name, except the
/// rights of an administrator while its tenant stays.
pub(super) fn end_of_user(image: &Image, user: &str, is_tenant_removed: bool) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if image.tenants().login_mark(user) != 0 {
        records.push(MetadataRecord::Tenant(TenantRecord::LoginMark(user.to_owned(), 0)));
    }
    if !image.tenants().is_member(user) {
        return records;
    }
    records.push(MetadataRecord::Tenant(TenantRecord::Member(user.to_owned(), false)));
    if !is_tenant_removed && image.tenants().administered_by(user).next().is_some() {
        return records;
    }
    let acls = image.acls().by_principal().of(&format!("User:{user}"));
    records.extend(acls.map(|acl| MetadataRecord::Security(SecurityRecord::DeleteAcl(acl.clone()))));
    for (entity, quotas) in image.quota_entries() {
        if entity.get(&EntityType::User).is_some_and(|name| name.as_deref() == Some(user)) {
            let removal =
                |key: &String| MetadataRecord::ClientQuota { entity: entity.clone(), key: key.clone(), value: None };
            records.extend(quotas.keys().map(removal));
        }
    }
    records
}

/// Checks that the members of a tenant may have these further ACLs.
pub(super) fn check_acls_of_members(
    image: &Image,
    more: &BTreeSet<crate::metadata::Acl>,
) -> Result<(), ControllerError> {
    let tenants = image.tenants();
    let members =
        more.iter().filter_map(|acl| acl.principal.strip_prefix("User:")).filter(|user| tenants.is_member(user));
    let mut owners = Vec::from_iter(members.filter_map(|user| Some(&*tenants.with_prefix_of(user)?.name)));
    owners.sort_unstable();
    for new in owners.chunk_by(|one, next| one == next) {
        let name = new[0];
        let count = |user: &String| image.acls().by_principal().of(&format!("User:{user}")).count();
        if new.len() + tenants.members_of(name).map(count).sum::<usize>() > MEMBERS_ACLS_MAX {
            let why = format!(
                "The users of the tenant {name} may have {MEMBERS_ACLS_MAX} ACLs. Use prefixes, or remove some."
            );
            return Err(PolicyViolation(why));
        }
    }
    Ok(())
}

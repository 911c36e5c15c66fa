//! Commits changes of ACLs and SCRAM credentials. All changes of one request form one batch.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_wire::scram::{Credential, Mechanism};

use super::{controller::Controller, error::ControllerError, tenants};
use crate::metadata::{Acl, AclFilter, Image, MetadataRecord, SecurityRecord};

/// The most changes in one request, as in Kafka.
const CHANGES_MAX: usize = 10_000;
/// The most ACLs, and the most users, in one cluster.
pub(super) const ENTRIES_MAX: usize = 100_000;

/// A change of one user's credential for one mechanism.
#[derive(Debug, Clone)]
pub struct CredentialChange {
    /// The user's name.
    pub user: String,
    /// The mechanism.
    pub mechanism: Mechanism,
    /// The new credential, or `None` to delete it.
    pub credential: Option<Credential>,
}

impl Controller {
    /// Adds ACLs and returns those that did not exist before.
    ///
    /// # Errors
    /// A limit is exceeded, or the change was not committed.
    pub async fn create_acls(&self, mut acls: BTreeSet<Acl>) -> Result<BTreeSet<Acl>, ControllerError> {
        check_request_size(acls.len())?;
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        acls.retain(|acl| !image.acls().contains(acl));
        check_total(image.acls().iter().len() + acls.len(), "ACLs")?;
        tenants::check_acls_of_members(&image, &acls)?;
        self.commit_security(acls.iter().cloned().map(SecurityRecord::CreateAcl).collect(), Vec::new()).await?;
        Ok(acls)
    }

    /// Deletes ACLs and returns those that each filter matched.
    ///
    /// # Errors
    /// The filters match too many ACLs, or the change was not committed.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Vec<Acl>>, ControllerError> {
        self.delete_acls_among(filters, &|_, _| true).await
    }

    /// Like [`Self::delete_acls`], for a client that may delete only some ACLs.
    #[doc(hidden)]
    pub async fn delete_acls_among(
        &self,
        filters: &[AclFilter],
        may_delete: &(dyn Fn(&Image, &Acl) -> bool + Sync),
    ) -> Result<Vec<Vec<Acl>>, ControllerError> {
        check_request_size(filters.len())?;
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let (mut matches, mut count) = (Vec::new(), 0);
        for filter in filters {
            let matched: Vec<Acl> =
                image.acls().iter().filter(|acl| filter.matches(acl) && may_delete(&image, acl)).cloned().collect();
            count += matched.len();
            check_request_size(count)?;
            matches.push(matched);
        }
        self.commit_security(matches.iter().flatten().cloned().map(SecurityRecord::DeleteAcl).collect(), Vec::new())
            .await?;
        Ok(matches)
    }

    /// Sets and deletes credentials. The result for a change is false if it deletes a credential that does not exist.
    ///
    /// # Errors
    /// A limit is exceeded, or the change was not committed.
    pub async fn alter_credentials(&self, changes: Vec<CredentialChange>) -> Result<Vec<bool>, ControllerError> {
        check_request_size(changes.len())?;
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let (mut records, mut results) = (Vec::new(), Vec::new());
        // The mechanisms that each changed user will have.
        let mut after = BTreeMap::new();
        for CredentialChange { user, mechanism, credential } in changes {
            let applies = credential.is_some() || image.scram_credential(&user, mechanism).is_some();
            if applies {
                let before = || {
                    BTreeSet::from_iter(image.user_entries().get(&user).into_iter().flat_map(|all| all.keys().copied()))
                };
                let own = after.entry(user.clone()).or_insert_with(before);
                let _ = if credential.is_some() { own.insert(mechanism) } else { own.remove(&mechanism) };
                records.push(SecurityRecord::Credential { user, mechanism, credential });
            }
            results.push(applies);
        }
        let new = BTreeSet::from_iter(after.keys().filter(|user| !image.user_entries().contains_key(*user)).cloned());
        check_total(image.user_entries().size() + new.len(), "users")?;
        let mut consequences = self.beginning_of_users(&image, &new)?;
        let gone = after.iter().filter(|(_, mechanisms)| mechanisms.is_empty());
        consequences.extend(gone.flat_map(|(user, _)| tenants::end_of_user(&image, user, false)));
        self.commit_security(records, consequences).await?;
        Ok(results)
    }

    /// Returns the record that creates the login secret, unless there is one.
    pub(super) fn missing_login_secret(&self) -> Option<SecurityRecord> {
        let secret = || format!("{}{}", self.random.uuid().simple(), self.random.uuid().simple());
        self.image.load().login_secret().is_none().then(|| SecurityRecord::LoginSecret(secret().into()))
    }

    /// Commits records, together with the login secret if they are the first. Until then the metadata log holds no
    /// security record, so an older release can still read it.
    async fn commit_security(
        &self,
        mut records: Vec<SecurityRecord>,
        consequences: Vec<MetadataRecord>,
    ) -> Result<(), ControllerError> {
        if !records.is_empty() {
            records.extend(self.missing_login_secret());
        }
        let records: Vec<_> = records.into_iter().map(MetadataRecord::Security).chain(consequences).collect();
        self.commit(&records).await
    }
}

fn check_request_size(changes: usize) -> Result<(), ControllerError> {
    if changes > CHANGES_MAX {
        let message = format!("One request may make at most {CHANGES_MAX} changes. Split it into several requests.");
        return Err(ControllerError::InvalidRequest(message));
    }
    Ok(())
}

fn check_total(entries: usize, kind: &str) -> Result<(), ControllerError> {
    if entries > ENTRIES_MAX {
        let message = format!("A cluster may have at most {ENTRIES_MAX} {kind}. Remove some first.");
        return Err(ControllerError::PolicyViolation(message));
    }
    Ok(())
}

//! Applies a user with its password and its ACLs. What a document has added goes when the document no longer has it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidemark_client::{
    Admin,
    admin::{Acl, AclFilter, AclOperation, AclPermission, PatternType, ResourceType},
    error::Subject,
    wire::scram::{Credential, ITERATIONS, Mechanism},
};
use tidemark_messages::access::{AlterAccessRequest, LOG_OUT};
use tidemark_server::metadata::Format;

use super::applier::Round;
use crate::failure::Failure;

pub const PASSWORD: &str = "secret.password";

const OPERATIONS: [AclOperation; 9] = {
    use AclOperation::{All, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write};
    [All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]
};
/// Alter on the cluster would reach the site's keys, so documents have no ACLs on it.
const RESOURCES: [ResourceType; 3] = [ResourceType::Topic, ResourceType::Group, ResourceType::TransactionalId];

/// What the settings have added to a user. It is stored, so its names must stay.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct OwnUser {
    /// Whether the user had no password before.
    is_created: bool,
    acls: BTreeSet<String>,
}

/// The salt, and the salted password for each mechanism.
type Salted = (Vec<u8>, [Vec<u8>; 2]);

/// Returns what sites get in the place of a password. It stays the same within a core, so a file can be applied again.
pub fn salted(cluster_id: &str, user: &str, password: &str) -> String {
    let salt = Mechanism::Sha256.hmac(cluster_id.as_bytes(), user.as_bytes());
    let each =
        Mechanism::ALL.map(|mechanism| mechanism.salted_password(password.as_bytes(), &salt, *ITERATIONS.start()));
    serde_json::json!((salt, each)).to_string()
}

fn word(value: impl std::fmt::Debug) -> String {
    format!("{value:?}").to_lowercase()
}

/// Returns the key that stands for an ACL in a user's item, or `None` if documents cannot have it.
pub fn key_of(acl: &Acl) -> Option<String> {
    let words = [word(acl.permission), word(acl.operation), word(acl.resource_type), word(acl.pattern)].join(" ");
    Some(format!("{words} {} {}", acl.host, acl.name)).filter(|key| acl_of("", key).is_some())
}

fn acl_of(user: &str, key: &str) -> Option<Acl> {
    fn find<T: std::fmt::Debug + Copy>(all: &[T], text: &str) -> Option<T> {
        all.iter().copied().find(|one| word(one) == text)
    }
    let [permission, operation, resource, pattern, host, name] = Vec::from_iter(key.splitn(6, ' '))[..] else {
        return None;
    };
    Some(Acl {
        permission: find(&[AclPermission::Allow, AclPermission::Deny], permission)?,
        operation: find(&OPERATIONS, operation)?,
        resource_type: find(&RESOURCES, resource)?,
        pattern: find(&[PatternType::Literal, PatternType::Prefixed], pattern)?,
        host: host.to_owned(),
        name: name.to_owned(),
        principal: format!("User:{user}"),
    })
}

impl Round<'_> {
    /// Returns whether the user was found as it is wanted.
    pub(super) async fn user(&mut self, item: &str, name: &str) -> Result<bool, Failure> {
        let mut wanted = self.settings.get(item).cloned().unwrap_or_default();
        let password = wanted.remove(PASSWORD);
        let has_acls = self.acls(item, name, &wanted).await;
        let has_password = self.password(item, name, password.as_deref()).await;
        self.changed.users.retain(|_, own| *own != OwnUser::default());
        Ok(has_password? && has_acls?)
    }

    async fn password(&mut self, item: &str, name: &str, reference: Option<&str>) -> Result<bool, Failure> {
        let (image, admin) = (self.site.broker.image(), self.client.admin());
        let current = Mechanism::ALL.map(|mechanism| image.scram_credential(name, mechanism));
        let own = self.changed.users.entry(item.to_owned()).or_default();
        let Some(reference) = reference else {
            let stale = Vec::from_iter(
                Mechanism::ALL.into_iter().zip(current).filter(|(_, now)| own.is_created && now.is_some()),
            );
            own.is_created &= !stale.is_empty();
            for (mechanism, _) in &stale {
                admin.delete_scram_credential(name, *mechanism).await?;
            }
            return Ok(stale.is_empty());
        };
        let principal = format!("User:{name}");
        let is_on_cluster = |acl: &tidemark_server::metadata::Acl| {
            acl.resource_type == tidemark_server::metadata::ResourceType::Cluster
        };
        let is_super_user = self.site.authorizer.as_ref().is_some_and(|own| own.super_users.contains(&principal));
        if is_super_user || image.acls().by_principal().of(&principal).any(is_on_cluster) {
            return Err(Failure::new("the user has rights on the site's cluster, so only the site sets its password")
                .next("choose another name"));
        }
        own.is_created |= current == [None; 2];
        let (salt, each): Salted =
            serde_json::from_str(&self.secret(reference)?).map_err(|_| Failure::new("the password is malformed"))?;
        let mut is_in_place = true;
        for ((mechanism, salted), now) in Mechanism::ALL.into_iter().zip(each).zip(current) {
            if now != Some(&Credential::from_salted_password(mechanism, &salted, &salt, *ITERATIONS.start())) {
                is_in_place = false;
                self.begin_change(item, "changed the password").await?;
                admin.set_salted_password(name, mechanism, (salt.clone(), *ITERATIONS.start()), salted).await?;
            }
        }
        // Otherwise the devices would stay connected, and a wrong password would pass a rollout.
        if !is_in_place && current != [None; 2] && image.allows(Format::Ownership, 0) {
            let request = AlterAccessRequest { action: LOG_OUT, name: name.to_owned(), ..Default::default() };
            let response = admin.send_to_controller(&request).await?;
            Admin::check(Subject::Cluster, response.error_code, response.error_message)?;
        }
        Ok(is_in_place)
    }

    /// An ACL that the site had before stays its own.
    async fn acls(&mut self, item: &str, name: &str, wanted: &BTreeMap<String, String>) -> Result<bool, Failure> {
        let added = self.changed.users.get(item).map(|own| own.acls.clone()).unwrap_or_default();
        if wanted.is_empty() && added.is_empty() {
            return Ok(true);
        } else if self.site.authorizer.is_none() {
            return Err(Failure::new("the site has no authorizer, so ACLs would have no effect")
                .next("start it with authorizer.class.name"));
        }
        let (image, admin) = (self.site.broker.image(), self.client.admin());
        let key = |acl: &tidemark_server::metadata::Acl| {
            let words =
                [word(acl.permission), word(acl.operation), word(acl.resource_type), word(acl.pattern_type)].join(" ");
            format!("{words} {} {}", acl.host, acl.name)
        };
        let current = BTreeSet::from_iter(image.acls().by_principal().of(&format!("User:{name}")).map(key));
        let missing = Vec::from_iter(wanted.keys().filter(|key| !current.contains(*key)).cloned());
        let stale =
            Vec::from_iter(added.iter().filter(|key| !wanted.contains_key(*key) && current.contains(*key)).cloned());
        let unknown = || Failure::new("this release does not know these settings").next("upgrade the site");
        let [new, old] =
            [&missing, &stale].map(|keys| keys.iter().map(|key| acl_of(name, key)).collect::<Option<Vec<_>>>());
        let (new, old) = new.zip(old).ok_or_else(unknown)?;
        let own = &mut self.changed.users.entry(item.to_owned()).or_default().acls;
        own.retain(|key| current.contains(key));
        own.extend(missing);
        if !new.is_empty() {
            self.begin_change(item, "removed an ACL").await?;
            admin.create_acls(&new).await?;
        }
        if !old.is_empty() {
            admin.delete_acls(&Vec::from_iter(old.iter().map(AclFilter::from))).await?;
        }
        Ok(new.is_empty() && old.is_empty())
    }
}

//! The tenants that have administrators, their users, and the marks that end a user's logins.

use std::{collections::BTreeSet, sync::Arc};

use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use tidemark_wire::tenancy::{Kind, Part, Tenancy, possible_owners};

use super::{Acl, FieldReader, FieldWriter, Operation, PatternType, ResourceType, shared_map};

/// A change of a tenant or of a user.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TenantRecord {
    /// Adds or changes a tenant.
    Set(Box<Tenancy>),
    /// Removes a tenant that has no members.
    Remove(String),
    /// Makes a user a member of the tenant with which its name begins, or ends that.
    Member(String, bool),
    /// Gives a user a random mark, or none for 0. A login ends when the mark of its user changes.
    LoginMark(String, i64),
}

/// A tenant with its parts.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenant {
    pub name: Arc<str>,
    pub tenancy: Tenancy,
    pub parts: Vec<Part>,
}

/// The result of all such records. Images share it until it changes.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tenants {
    by_name: Map<String, Arc<Tenant>>,
    /// The tenants of each administrator.
    administered: Map<String, BTreeSet<String>>,
    /// The users who were created under a tenant's prefix, and who go with it.
    members: Set<String>,
    marks: Map<String, i64>,
}

impl Tenant {
    /// Whether a resource belongs to the tenant.
    pub fn owns(&self, resource: ResourceType, name: &str) -> bool {
        self.parts.iter().any(|part| part.kind as i8 == resource as i8 && part.covers(part.kind, name))
    }

    /// Whether an ACL is only about resources of the tenant.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.parts_around(acl).next().is_some()
    }

    /// Whether an ACL gives no more than the tenant's administrators get.
    pub fn may_grant(&self, acl: &Acl) -> bool {
        let mut rights = self.parts_around(acl).flat_map(|part| part.rights).map(|right| *right as i8);
        acl.mqtt_filter().is_none()
            && rights.any(|right| {
                [Operation::All as i8, acl.operation as i8].contains(&right) || acl.operation == Operation::Describe
            })
    }

    fn parts_around<'a>(&'a self, acl: &'a Acl) -> impl Iterator<Item = &'a Part> {
        self.parts.iter().filter(|part| {
            part.kind as i8 == acl.resource_type as i8
                && part.covers(part.kind, &acl.name)
                && (part.is_prefix || acl.pattern_type == PatternType::Literal)
        })
    }
}

impl Tenants {
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub fn get(&self, name: &str) -> Option<&Arc<Tenant>> {
        self.by_name.get(name)
    }

    /// Returns the tenant with which a user's name begins, whether or not the user is its member.
    pub fn with_prefix_of(&self, user: &str) -> Option<&Arc<Tenant>> {
        self.get(user.split_once('.')?.0)
    }

    pub fn is_member(&self, user: &str) -> bool {
        self.members.contains(user)
    }

    pub fn members_of(&self, tenant: &str) -> impl Iterator<Item = &String> {
        let prefix = format!("{tenant}.");
        self.members.range(prefix.clone()..).take_while(move |user| user.starts_with(&prefix))
    }

    pub fn administered_by(&self, user: &str) -> impl Iterator<Item = &Arc<Tenant>> + Clone {
        self.administered.get(user).into_iter().flatten().filter_map(|name| self.get(name))
    }

    /// Returns the tenants of which a user is a member or an administrator.
    pub fn of_user(&self, user: &str) -> impl Iterator<Item = &Arc<Tenant>> + Clone {
        let own = self.is_member(user).then(|| self.with_prefix_of(user)).flatten();
        own.into_iter().chain(self.administered_by(user))
    }

    /// Whether a user has tenants, and all of them are disabled.
    pub fn locks_out(&self, user: &str) -> bool {
        self.of_user(user).map(|tenant| tenant.tenancy.is_enabled).max() == Some(false)
    }

    pub fn owner_of_topic(&self, topic: &str) -> Option<&Arc<Tenant>> {
        let mut tenants = possible_owners(topic).filter_map(|name| self.get(name));
        tenants.find(|tenant| tenant.parts.iter().any(|part| part.covers(Kind::Topic, topic)))
    }

    pub fn login_mark(&self, user: &str) -> i64 {
        self.marks.get(user).copied().unwrap_or(0)
    }

    pub fn login_marks(&self) -> usize {
        self.marks.size()
    }

    pub(super) fn apply(&mut self, record: &TenantRecord) {
        match record {
            TenantRecord::Set(tenancy) => {
                self.remove(&tenancy.name);
                for user in &tenancy.administrators {
                    shared_map::update(&mut self.administered, user.clone(), |own| {
                        _ = own.insert(tenancy.name.clone())
                    });
                }
                let tenant =
                    Tenant { name: tenancy.name.as_str().into(), parts: tenancy.parts(), tenancy: (**tenancy).clone() };
                self.by_name.insert_mut(tenancy.name.clone(), Arc::new(tenant));
            }
            TenantRecord::Remove(name) => self.remove(name),
            TenantRecord::Member(user, true) => self.members.insert_mut(user.clone()),
            TenantRecord::Member(user, false) => _ = self.members.remove_mut(user),
            TenantRecord::LoginMark(user, mark) => {
                shared_map::update(&mut self.marks, user.clone(), |own| *own = *mark)
            }
        }
    }

    fn remove(&mut self, name: &str) {
        let Some(tenant) = self.get(name).cloned() else { return };
        for user in &tenant.tenancy.administrators {
            shared_map::update(&mut self.administered, user.clone(), |own| _ = own.remove(name));
        }
        self.by_name.remove_mut(name);
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = TenantRecord> {
        let tenants = self.by_name.values().map(|tenant| TenantRecord::Set(Box::new(tenant.tenancy.clone())));
        let members = self.members.iter().map(|user| TenantRecord::Member(user.clone(), true));
        tenants.chain(members).chain(self.marks.iter().map(|(user, mark)| TenantRecord::LoginMark(user.clone(), *mark)))
    }
}

impl TenantRecord {
    pub(super) fn write(&self, out: &mut FieldWriter) {
        match self {
            Self::Set(tenancy) => {
                out.byte(0);
                out.text(&tenancy.name);
                out.flag(tenancy.is_enabled);
                out.list(&tenancy.administrators, |out, user| out.text(user));
                out.list(&tenancy.sites, |out, site| out.text(site));
                out.text(&tenancy.device_prefix);
                out.flag(tenancy.has_plain_mqtt);
                out.flag(tenancy.sets_retention);
            }
            Self::Remove(name) => {
                out.byte(1);
                out.text(name);
            }
            Self::Member(user, is_member) => {
                out.byte(2);
                out.text(user);
                out.flag(*is_member);
            }
            Self::LoginMark(user, mark) => {
                out.byte(3);
                out.text(user);
                out.long(*mark);
            }
        }
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        let kind = body.byte()?;
        let name = body.text()?;
        Some(match kind {
            0 => Self::Set(Box::new(Tenancy {
                name,
                is_enabled: body.flag()?,
                administrators: body.list(2, FieldReader::text)?,
                sites: body.list(2, FieldReader::text)?,
                device_prefix: body.text()?,
                has_plain_mqtt: body.flag()?,
                sets_retention: body.flag()?,
            })),
            1 => Self::Remove(name),
            2 => Self::Member(name, body.flag()?),
            3 => Self::LoginMark(name, body.long()?),
            _ => return None,
        })
    }
}

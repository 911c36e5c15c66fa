//! Permissions on filters, as Tidemark's ACLs, a tenant and Mosquitto's ACL file have them.

use std::borrow::Cow;

use crate::name;

#[derive(Debug, Clone)]
pub(crate) struct FilterAcl {
    pub filter: String,
    pub allows: bool,
    pub reads: bool,
    pub writes: bool,
}

/// What a client wants to do.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Wish<'a> {
    Write(&'a str),
    Read(&'a str),
    /// It wants some of the names of a filter, as a subscriber does.
    ReadSome(&'a str),
    /// It wants all of them, as the member of a shared subscription must.
    ReadAll(&'a str),
}

/// What `%u` and `%c` stand for. The user is empty without a login.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Names<'a> {
    pub user: &'a str,
    pub client_id: &'a str,
}

impl Wish<'_> {
    /// Whether an ACL with this filter has a say.
    pub fn is_decided_by(self, filter: &str, allows: bool) -> bool {
        match (self, allows) {
            (Self::Write(name) | Self::Read(name), _) => name::matches(filter, name),
            (Self::ReadSome(wanted), true) | (Self::ReadAll(wanted), false) => name::overlap(filter, wanted),
            (Self::ReadSome(wanted), false) | (Self::ReadAll(wanted), true) => name::covers(filter, wanted),
        }
    }

    /// Returns `None` if no ACL has a say. One that denies takes precedence.
    pub fn decide<'a>(
        self,
        acls: &'a [FilterAcl],
        fill: impl Fn(&'a str, bool) -> Option<Cow<'a, str>>,
    ) -> Option<bool> {
        let meant = acls.iter().filter(|acl| if matches!(self, Self::Write(_)) { acl.writes } else { acl.reads });
        let has_say = |acl: &&'a FilterAcl| {
            fill(&acl.filter, acl.allows).is_some_and(|filter| self.is_decided_by(&filter, acl.allows))
        };
        meant.filter(has_say).map(|acl| acl.allows).min()
    }
}

impl Names<'_> {
    /// Returns `None` if the filter needs a name that the client lacks.
    pub fn fill(self, filter: &str) -> Option<Cow<'_, str>> {
        let mut parts = filter.split('%');
        let mut filled = Cow::Borrowed(parts.next()?);
        for part in parts {
            let (own, rest) = match part.split_at_checked(1) {
                Some(("u", rest)) => (self.user, rest),
                Some(("c", rest)) => (self.client_id, rest),
                _ => ("%", part),
            };
            filled.to_mut().extend([Some(own).filter(|own| !own.is_empty())?, rest]);
        }
        Some(filled)
    }

    /// Like [`Self::fill`], but a name that could reach into the topics of others gains nothing.
    pub fn fill_strictly(self, filter: &str, allows: bool) -> Option<Cow<'_, str>> {
        let [user, client_id] = [self.user, self.client_id]
            .map(|name| if allows && (name.contains(['/', '+', '#']) || name.starts_with('$')) { "" } else { name });
        Self { user, client_id }.fill(filter)
    }
}

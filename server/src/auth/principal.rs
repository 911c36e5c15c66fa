//! The identity of a client, as ACLs, quotas and the audit log name it.

use std::{fmt, sync::Arc};

const USER_PREFIX: &str = "User:";
const ANONYMOUS: &str = "ANONYMOUS";
/// Logins only yield principals of the type `User`, so no client can have this one.
const BROKER: &str = "Broker:internal";

/// The types of the principals that arrive over the edge link.
const LINKED: [(&str, LinkRole); 4] = [
    ("CoreMirror:", LinkRole::CoreMirror),
    ("Edge:", LinkRole::Edge),
    ("Core:", LinkRole::CoreReader),
    ("CoreWriter:", LinkRole::CoreWriter),
];

/// Who is at the other end of the edge link. A fixed rule takes the place of the ACLs for each role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkRole {
    /// An edge in its core, such as `Edge:plant-7`.
    Edge,
    /// A user of the core at an edge with `--expose kafka`, such as `Core:alice`.
    CoreReader,
    /// The same with `--expose kafka=write`, such as `CoreWriter:alice`.
    CoreWriter,
    /// A user of the core who repairs the copies that have come down to any edge, such as `CoreMirror:alice`.
    CoreMirror,
}

/// A principal such as `User:alice`. Clones share the text.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal(Arc<str>);

impl Principal {
    /// The principal of a client that neither logged in nor presented a certificate.
    pub fn anonymous() -> Self {
        Self::user(ANONYMOUS)
    }

    /// The principal of the user with this name.
    pub fn user(name: &str) -> Self {
        Self(format!("{USER_PREFIX}{name}").into())
    }

    /// The principal of the brokers themselves. Neither ACLs nor quotas apply to it.
    pub fn broker() -> Self {
        Self(BROKER.into())
    }

    /// Whether this is [`Self::broker`].
    pub fn is_broker(&self) -> bool {
        &*self.0 == BROKER
    }

    /// Whether this is a user that has logged in.
    #[doc(hidden)]
    pub fn is_named_user(&self) -> bool {
        self.0.strip_prefix(USER_PREFIX).is_some_and(|name| name != ANONYMOUS)
    }

    /// Reverses [`Self::as_str`]. The text must come from another broker, never from a client.
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self(text.into()))
            .filter(|one| one.is_broker() || text.starts_with(USER_PREFIX) || one.link_role().is_some())
    }

    /// The role of a principal that has arrived over the edge link.
    pub fn link_role(&self) -> Option<LinkRole> {
        LINKED.iter().find(|(prefix, _)| self.0.starts_with(prefix)).map(|(_, role)| *role)
    }

    /// The name without the type, such as `alice`.
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or(&self.0, |(_, name)| name)
    }

    /// The type and the name, such as `User:alice`.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

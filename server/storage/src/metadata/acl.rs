//! ACLs and filters for them, with the numbers that Kafka uses on the wire. `auth` evaluates them.

use std::fmt;

/// The name of the only resource of type [`ResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// As a literal resource name or as a host, this matches every name or host.
pub const WILDCARD: &str = "*";

/// Declares an enum whose discriminants are Kafka's codes.
macro_rules! coded {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i8)]
        pub enum $name {
            $($(#[$variant_doc])* $variant = $code,)*
        }

        impl $name {
            /// Every variant.
            pub const VALUES: &[Self] = &[$(Self::$variant),*];

            /// The variant with this code. Kafka's `UNKNOWN` and `ANY` have none.
            pub fn from_code(code: i8) -> Option<Self> {
                Self::VALUES.iter().copied().find(|value| *value as i8 == code)
            }
        }
    };
}

coded! {
    /// The kind of resource that an ACL protects.
    ResourceType {
        /// A topic.
        Topic = 2,
        /// A consumer group.
        Group = 3,
        /// The cluster.
        Cluster = 4,
        /// A transactional id.
        TransactionalId = 5,
        /// A delegation token. Such ACLs are stored, but no request needs them.
        DelegationToken = 6,
        /// The owner of delegation tokens. Such ACLs are stored, but no request needs them.
        User = 7,
    }
}

coded! {
    /// How the name in an ACL is compared with the name of a resource.
    PatternType {
        /// The names are equal, or the ACL's name is [`WILDCARD`].
        Literal = 3,
        /// The resource's name starts with the ACL's name.
        Prefixed = 4,
    }
}

coded! {
    /// An operation on a resource. The code is also the operation's bit in an authorized-operations field.
    Operation {
        /// Every operation.
        All = 2,
        /// Read records, or be a member of a consumer group.
        Read = 3,
        /// Write records, or use a transactional id.
        Write = 4,
        /// Create a topic.
        Create = 5,
        /// Delete the resource or its content.
        Delete = 6,
        /// Change the resource.
        Alter = 7,
        /// See the resource.
        Describe = 8,
        /// Send requests that brokers send to each other.
        ClusterAction = 9,
        /// Read settings.
        DescribeConfigs = 10,
        /// Change settings.
        AlterConfigs = 11,
        /// Get a producer id without a transactional id.
        IdempotentWrite = 12,
        /// Create delegation tokens.
        CreateTokens = 13,
        /// List delegation tokens.
        DescribeTokens = 14,
        /// Take part in a two-phase commit.
        TwoPhaseCommit = 15,
    }
}

coded! {
    /// Whether an ACL allows or denies.
    Permission {
        /// The ACL denies the operation, even if another ACL allows it.
        Deny = 2,
        /// The ACL allows the operation.
        Allow = 3,
    }
}

/// One access rule (Kafka's `AclBinding`). Rules sort by resource first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// How `name` is compared.
    pub pattern_type: PatternType,
    /// The name or prefix of the resource.
    pub name: String,
    /// A principal such as `User:alice`, or `User:*` for all.
    pub principal: String,
    /// The client's IP address, or [`WILDCARD`].
    pub host: String,
    /// The operation.
    pub operation: Operation,
    /// Whether the operation is allowed or denied.
    pub permission: Permission,
}

impl Acl {
    /// Returns the MQTT filter, if the ACL is on one.
    pub fn mqtt_filter(&self) -> Option<&str> {
        let is_literal_topic = (self.resource_type, self.pattern_type) == (ResourceType::Topic, PatternType::Literal);
        self.name.strip_prefix(tidemark_wire::mqtt::ACL_PREFIX).filter(|_| is_literal_topic)
    }

    /// Whether the ACL's pattern matches this resource name.
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern_type {
            PatternType::Literal => self.name == name || self.name == WILDCARD,
            PatternType::Prefixed => name.starts_with(&self.name),
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource_type, pattern_type, name, principal, host, operation, permission } = self;
        write!(f, "{permission:?} {principal} {operation:?} on {resource_type:?}:{pattern_type:?}:{name} from {host}")
    }
}

/// How an [`AclFilter`] selects resource patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatternFilter {
    /// Patterns of either type with exactly the filter's name.
    Any,
    /// All patterns that apply to a resource with the filter's name.
    Match,
    /// Patterns of this type with exactly the filter's name.
    Exact(PatternType),
}

/// Selects ACLs to describe or delete. A field that is `None` matches every value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFilter {
    /// The kind of resource.
    pub resource_type: Option<ResourceType>,
    /// How `name` is compared.
    pub pattern: PatternFilter,
    /// The name of the resource.
    pub name: Option<String>,
    /// The principal, compared as text.
    pub principal: Option<String>,
    /// The host, compared as text.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<Operation>,
    /// The permission.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Whether the filter selects this ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        fn fits<T: PartialEq>(wanted: Option<&T>, found: &T) -> bool {
            wanted.is_none_or(|wanted| wanted == found)
        }
        let pattern_fits = match self.pattern {
            PatternFilter::Any => fits(self.name.as_ref(), &acl.name),
            PatternFilter::Match => self.name.as_ref().is_none_or(|name| acl.covers(name)),
            PatternFilter::Exact(wanted) => wanted == acl.pattern_type && fits(self.name.as_ref(), &acl.name),
        };
        pattern_fits
            && fits(self.resource_type.as_ref(), &acl.resource_type)
            && fits(self.principal.as_ref(), &acl.principal)
            && fits(self.host.as_ref(), &acl.host)
            && fits(self.operation.as_ref(), &acl.operation)
            && fits(self.permission.as_ref(), &acl.permission)
    }
}

//! ACLs and the filters that select them. `acls` has the requests.

use std::fmt;

/// Defines an enum whose variants have a number on the wire and a name in Kafka's tools.
macro_rules! coded_enum {
    ($(#[$doc:meta])* $enum:ident { $($variant:ident = $code:literal $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $enum {
            $(#[doc = concat!("Kafka's `", $name, "`.")] $variant,)*
            /// A value that this client does not know.
            Unknown,
        }

        impl $enum {
            /// Returns the number on the wire.
            pub fn code(self) -> i8 {
                match self { $(Self::$variant => $code,)* Self::Unknown => 0 }
            }

            /// Converts a number from the wire.
            pub fn from_code(code: i8) -> Self {
                match code { $($code => Self::$variant,)* _ => Self::Unknown }
            }

            /// Returns Kafka's name, in upper case with underscores.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* Self::Unknown => "UNKNOWN" }
            }

            /// Finds a value by its name. Letter case, hyphens and underscores are ignored.
            pub fn from_name(name: &str) -> Option<Self> {
                let name = name.replace(['-', '_'], "");
                [$(Self::$variant),*].into_iter().find(|value| value.name().replace('_', "").eq_ignore_ascii_case(&name))
            }
        }

        impl fmt::Display for $enum {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.name())
            }
        }
    };
}

coded_enum! {
    /// The kind of resource that an ACL protects.
    ResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        Cluster = 4 "CLUSTER",
        TransactionalId = 5 "TRANSACTIONAL_ID",
        DelegationToken = 6 "DELEGATION_TOKEN",
        User = 7 "USER",
    }
}

coded_enum! {
    /// How a resource name is compared. `Match` is only for filters and selects every ACL that applies to the name.
    PatternType {
        Match = 2 "MATCH",
        Literal = 3 "LITERAL",
        Prefixed = 4 "PREFIXED",
    }
}

coded_enum! {
    /// The operation that an ACL allows or denies.
    AclOperation {
        All = 2 "ALL",
        Read = 3 "READ",
        Write = 4 "WRITE",
        Create = 5 "CREATE",
        Delete = 6 "DELETE",
        Alter = 7 "ALTER",
        Describe = 8 "DESCRIBE",
        ClusterAction = 9 "CLUSTER_ACTION",
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        AlterConfigs = 11 "ALTER_CONFIGS",
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        CreateTokens = 13 "CREATE_TOKENS",
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

coded_enum! {
    /// Whether an ACL allows or denies. `Deny` takes precedence.
    AclPermission {
        Deny = 2 "DENY",
        Allow = 3 "ALLOW",
    }
}

/// A rule that allows or denies one operation on a resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acl {
    /// The kind of resource.
    pub resource_type: ResourceType,
    /// The resource name or prefix. The literal `*` means all resources, and the cluster is `kafka-cluster`.
    pub name: String,
    /// Whether `name` is a whole name or a prefix.
    pub pattern: PatternType,
    /// The principal, such as `User:alice` or `User:*`.
    pub principal: String,
    /// The client's IP address, or `*`.
    pub host: String,
    /// The operation.
    pub operation: AclOperation,
    /// Whether the operation is allowed or denied.
    pub permission: AclPermission,
}

/// Selects ACLs. A field that is `None` matches any value, so the default selects all ACLs.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AclFilter {
    /// The kind of resource.
    pub resource_type: Option<ResourceType>,
    /// The resource name or prefix.
    pub name: Option<String>,
    /// How `name` is compared.
    pub pattern: Option<PatternType>,
    /// The principal, compared as text.
    pub principal: Option<String>,
    /// The host, compared as text.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<AclOperation>,
    /// The permission.
    pub permission: Option<AclPermission>,
}

impl From<&Acl> for AclFilter {
    /// Selects exactly this ACL.
    fn from(acl: &Acl) -> Self {
        Self {
            resource_type: Some(acl.resource_type),
            name: Some(acl.name.clone()),
            pattern: Some(acl.pattern),
            principal: Some(acl.principal.clone()),
            host: Some(acl.host.clone()),
            operation: Some(acl.operation),
            permission: Some(acl.permission),
        }
    }
}

//! The shapes of the responses for logins, ACLs, SCRAM credentials and quotas.

use super::fields::{ERROR_CODE, ERROR_MESSAGE, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

pub(crate) static SASL_HANDSHAKE: Shape =
    Shape { flexible_since: i16::MAX, fields: &[ERROR_CODE, field("Mechanisms", Kind::List(&Kind::String))] };

pub(crate) static SASL_AUTHENTICATE: Shape = Shape {
    flexible_since: 2,
    fields: &[
        ERROR_CODE,
        ERROR_MESSAGE,
        field("AuthBytes", Kind::Bytes),
        field("SessionLifetimeMs", Kind::Int64).since(1),
    ],
};

static ACL_DESCRIPTION: &[Field] = &[
    field("Principal", Kind::String),
    field("Host", Kind::String),
    field("Operation", Kind::Int8),
    field("PermissionType", Kind::Int8),
];

static ACL_RESOURCE: &[Field] = &[
    field("ResourceType", Kind::Int8),
    field("ResourceName", Kind::String),
    field("PatternType", Kind::Int8),
    field("Acls", Kind::Array(ACL_DESCRIPTION)),
];

pub(crate) static DESCRIBE_ACLS: Shape = Shape {
    flexible_since: 2,
    fields: &[THROTTLE_TIME, ERROR_CODE, ERROR_MESSAGE, field("Resources", Kind::Array(ACL_RESOURCE))],
};

pub(crate) static CREATE_ACLS: Shape =
    Shape { flexible_since: 2, fields: &[THROTTLE_TIME, field("Results", Kind::Array(&[ERROR_CODE, ERROR_MESSAGE]))] };

static MATCHING_ACL: &[Field] = &[
    ERROR_CODE,
    ERROR_MESSAGE,
    field("ResourceType", Kind::Int8),
    field("ResourceName", Kind::String),
    field("PatternType", Kind::Int8),
    field("Principal", Kind::String),
    field("Host", Kind::String),
    field("Operation", Kind::Int8),
    field("PermissionType", Kind::Int8),
];

static FILTER_RESULT: &[Field] = &[ERROR_CODE, ERROR_MESSAGE, field("MatchingAcls", Kind::Array(MATCHING_ACL))];

pub(crate) static DELETE_ACLS: Shape =
    Shape { flexible_since: 2, fields: &[THROTTLE_TIME, field("FilterResults", Kind::Array(FILTER_RESULT))] };

static ENTITY: &[Field] = &[field("EntityType", Kind::String), field("EntityName", Kind::String).nullable_since(0)];
static QUOTA_VALUE: &[Field] = &[field("Key", Kind::String), field("Value", Kind::Float64)];
static QUOTA: &[Field] = &[field("Entity", Kind::Array(ENTITY)), field("Values", Kind::Array(QUOTA_VALUE))];

pub(crate) static DESCRIBE_CLIENT_QUOTAS: Shape = Shape {
    flexible_since: 1,
    fields: &[THROTTLE_TIME, ERROR_CODE, ERROR_MESSAGE, field("Entries", Kind::Array(QUOTA)).nullable_since(0)],
};

static QUOTA_RESULT: &[Field] = &[ERROR_CODE, ERROR_MESSAGE, field("Entity", Kind::Array(ENTITY))];

pub(crate) static ALTER_CLIENT_QUOTAS: Shape =
    Shape { flexible_since: 1, fields: &[THROTTLE_TIME, field("Entries", Kind::Array(QUOTA_RESULT))] };

static CREDENTIAL: &[Field] = &[field("Mechanism", Kind::Int8), field("Iterations", Kind::Int32)];
static USER: &[Field] =
    &[field("User", Kind::String), ERROR_CODE, ERROR_MESSAGE, field("CredentialInfos", Kind::Array(CREDENTIAL))];

pub(crate) static DESCRIBE_USER_SCRAM_CREDENTIALS: Shape = Shape {
    flexible_since: 0,
    fields: &[THROTTLE_TIME, ERROR_CODE, ERROR_MESSAGE, field("Results", Kind::Array(USER))],
};

static USER_RESULT: &[Field] = &[field("User", Kind::String), ERROR_CODE, ERROR_MESSAGE];

pub(crate) static ALTER_USER_SCRAM_CREDENTIALS: Shape =
    Shape { flexible_since: 0, fields: &[THROTTLE_TIME, field("Results", Kind::Array(USER_RESULT))] };

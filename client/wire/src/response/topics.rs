//! The shapes of the responses to changes of topics and configs.

use super::fields::{ERROR_CODE, ERROR_MESSAGE, NAME, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

static CREATABLE_TOPIC_CONFIGS: &[Field] = &[
    NAME.since(5),
    field("Value", Kind::String).since(5).nullable_since(5),
    field("ReadOnly", Kind::Bool).since(5),
    field("ConfigSource", Kind::Int8).since(5),
    field("IsSensitive", Kind::Bool).since(5),
];

static CREATABLE_TOPIC_RESULT: &[Field] = &[
    NAME,
    field("TopicId", Kind::Uuid).since(7),
    ERROR_CODE,
    ERROR_MESSAGE,
    field("TopicConfigErrorCode", Kind::Int16).since(5).tagged(0),
    field("NumPartitions", Kind::Int32).since(5),
    field("ReplicationFactor", Kind::Int16).since(5),
    field("Configs", Kind::Array(CREATABLE_TOPIC_CONFIGS)).since(5).nullable_since(5),
];

pub(crate) static CREATE_TOPICS: Shape =
    Shape { flexible_since: 5, fields: &[THROTTLE_TIME, field("Topics", Kind::Array(CREATABLE_TOPIC_RESULT))] };

static DELETABLE_TOPIC_RESULT: &[Field] = &[
    NAME.nullable_since(0),
    field("TopicId", Kind::Uuid).since(6),
    ERROR_CODE,
    field("ErrorMessage", Kind::String).since(5).nullable_since(5),
];

pub(crate) static DELETE_TOPICS: Shape =
    Shape { flexible_since: 4, fields: &[THROTTLE_TIME, field("Responses", Kind::Array(DELETABLE_TOPIC_RESULT))] };

static CREATE_PARTITIONS_TOPIC_RESULT: &[Field] = &[NAME, ERROR_CODE, ERROR_MESSAGE];

pub(crate) static CREATE_PARTITIONS: Shape = Shape {
    flexible_since: 2,
    fields: &[THROTTLE_TIME, field("Results", Kind::Array(CREATE_PARTITIONS_TOPIC_RESULT))],
};

static DESCRIBE_CONFIGS_SYNONYM: &[Field] =
    &[NAME, field("Value", Kind::String).nullable_since(0), field("Source", Kind::Int8)];

static DESCRIBE_CONFIGS_RESOURCE_RESULT: &[Field] = &[
    NAME,
    field("Value", Kind::String).nullable_since(0),
    field("ReadOnly", Kind::Bool),
    field("ConfigSource", Kind::Int8),
    field("IsSensitive", Kind::Bool),
    field("Synonyms", Kind::Array(DESCRIBE_CONFIGS_SYNONYM)),
    field("ConfigType", Kind::Int8).since(3),
    field("Documentation", Kind::String).since(3).nullable_since(3),
];

static DESCRIBE_CONFIGS_RESULT: &[Field] = &[
    ERROR_CODE,
    ERROR_MESSAGE,
    field("ResourceType", Kind::Int8),
    field("ResourceName", Kind::String),
    field("Configs", Kind::Array(DESCRIBE_CONFIGS_RESOURCE_RESULT)),
];

pub(crate) static DESCRIBE_CONFIGS: Shape =
    Shape { flexible_since: 4, fields: &[THROTTLE_TIME, field("Results", Kind::Array(DESCRIBE_CONFIGS_RESULT))] };

static ALTER_CONFIGS_RESOURCE_RESPONSE: &[Field] =
    &[ERROR_CODE, ERROR_MESSAGE, field("ResourceType", Kind::Int8), field("ResourceName", Kind::String)];

pub(crate) static INCREMENTAL_ALTER_CONFIGS: Shape = Shape {
    flexible_since: 1,
    fields: &[THROTTLE_TIME, field("Responses", Kind::Array(ALTER_CONFIGS_RESOURCE_RESPONSE))],
};

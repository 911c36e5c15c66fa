//! The shape of the Produce response.

use super::fields::{ERROR_CODE, NAME, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

static BATCH_INDEX_AND_ERROR_MESSAGE: &[Field] = &[
    field("BatchIndex", Kind::Int32).since(8),
    field("BatchIndexErrorMessage", Kind::String).since(8).nullable_since(8),
];

static LEADER_ID_AND_EPOCH: &[Field] =
    &[field("LeaderId", Kind::Int32).since(10), field("LeaderEpoch", Kind::Int32).since(10)];

static PARTITION_PRODUCE_RESPONSE: &[Field] = &[
    field("Index", Kind::Int32),
    ERROR_CODE,
    field("BaseOffset", Kind::Int64),
    field("LogAppendTimeMs", Kind::Int64),
    field("LogStartOffset", Kind::Int64).since(5),
    field("RecordErrors", Kind::Array(BATCH_INDEX_AND_ERROR_MESSAGE)).since(8),
    field("ErrorMessage", Kind::String).since(8).nullable_since(8),
    field("CurrentLeader", Kind::Struct(LEADER_ID_AND_EPOCH)).since(10).tagged(0),
];

static TOPIC_PRODUCE_RESPONSE: &[Field] = &[
    NAME.until(12),
    field("TopicId", Kind::Uuid).since(13),
    field("PartitionResponses", Kind::Array(PARTITION_PRODUCE_RESPONSE)),
];

static NODE_ENDPOINT: &[Field] = &[
    field("NodeId", Kind::Int32).since(10),
    field("Host", Kind::String).since(10),
    field("Port", Kind::Int32).since(10),
    field("Rack", Kind::String).since(10).nullable_since(10),
];

pub(crate) static PRODUCE: Shape = Shape {
    flexible_since: 9,
    fields: &[
        field("Responses", Kind::Array(TOPIC_PRODUCE_RESPONSE)),
        THROTTLE_TIME,
        field("NodeEndpoints", Kind::Array(NODE_ENDPOINT)).since(10).tagged(0),
    ],
};

//! The shapes of the responses about offsets and producer ids.

use super::fields::{ERROR_CODE, NAME, PARTITION_INDEX, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

static LIST_OFFSETS_PARTITION_RESPONSE: &[Field] = &[
    PARTITION_INDEX,
    ERROR_CODE,
    field("Timestamp", Kind::Int64),
    field("Offset", Kind::Int64),
    field("LeaderEpoch", Kind::Int32).since(4),
];

static LIST_OFFSETS_TOPIC_RESPONSE: &[Field] =
    &[NAME, field("Partitions", Kind::Array(LIST_OFFSETS_PARTITION_RESPONSE))];

pub(crate) static LIST_OFFSETS: Shape = Shape {
    flexible_since: 6,
    fields: &[THROTTLE_TIME.since(2), field("Topics", Kind::Array(LIST_OFFSETS_TOPIC_RESPONSE))],
};

pub(crate) static INIT_PRODUCER_ID: Shape = Shape {
    flexible_since: 2,
    fields: &[
        THROTTLE_TIME,
        ERROR_CODE,
        field("ProducerId", Kind::Int64),
        field("ProducerEpoch", Kind::Int16),
        field("OngoingTxnProducerId", Kind::Int64).since(6),
        field("OngoingTxnProducerEpoch", Kind::Int16).since(6),
    ],
};

static DELETE_RECORDS_PARTITION_RESULT: &[Field] = &[PARTITION_INDEX, field("LowWatermark", Kind::Int64), ERROR_CODE];

static DELETE_RECORDS_TOPIC_RESULT: &[Field] =
    &[NAME, field("Partitions", Kind::Array(DELETE_RECORDS_PARTITION_RESULT))];

pub(crate) static DELETE_RECORDS: Shape =
    Shape { flexible_since: 2, fields: &[THROTTLE_TIME, field("Topics", Kind::Array(DELETE_RECORDS_TOPIC_RESULT))] };

static EPOCH_END_OFFSET: &[Field] =
    &[ERROR_CODE, field("Partition", Kind::Int32), field("LeaderEpoch", Kind::Int32), field("EndOffset", Kind::Int64)];

static OFFSET_FOR_LEADER_TOPIC_RESULT: &[Field] =
    &[field("Topic", Kind::String), field("Partitions", Kind::Array(EPOCH_END_OFFSET))];

pub(crate) static OFFSET_FOR_LEADER_EPOCH: Shape =
    Shape { flexible_since: 4, fields: &[THROTTLE_TIME, field("Topics", Kind::Array(OFFSET_FOR_LEADER_TOPIC_RESULT))] };

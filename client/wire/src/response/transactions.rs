//! The shapes of the responses about transactions, producers and transaction markers.

use super::fields::{ERROR_CODE, ERROR_MESSAGE, NAME, PARTITION_INDEX, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

static LISTED_TRANSACTION: &[Field] = &[
    field("TransactionalId", Kind::String),
    field("ProducerId", Kind::Int64),
    field("TransactionState", Kind::String),
];

pub(crate) static LIST_TRANSACTIONS: Shape = Shape {
    flexible_since: 0,
    fields: &[
        THROTTLE_TIME,
        ERROR_CODE,
        field("UnknownStateFilters", Kind::List(&Kind::String)),
        field("TransactionStates", Kind::Array(LISTED_TRANSACTION)),
    ],
};

static TRANSACTION_TOPIC: &[Field] = &[field("Topic", Kind::String), field("Partitions", Kind::List(&Kind::Int32))];

static DESCRIBED_TRANSACTION: &[Field] = &[
    ERROR_CODE,
    field("TransactionalId", Kind::String),
    field("TransactionState", Kind::String),
    field("TransactionTimeoutMs", Kind::Int32),
    field("TransactionStartTimeMs", Kind::Int64),
    field("ProducerId", Kind::Int64),
    field("ProducerEpoch", Kind::Int16),
    field("Topics", Kind::Array(TRANSACTION_TOPIC)),
];

pub(crate) static DESCRIBE_TRANSACTIONS: Shape = Shape {
    flexible_since: 0,
    fields: &[THROTTLE_TIME, field("TransactionStates", Kind::Array(DESCRIBED_TRANSACTION))],
};

static PRODUCER: &[Field] = &[
    field("ProducerId", Kind::Int64),
    field("ProducerEpoch", Kind::Int32),
    field("LastSequence", Kind::Int32),
    field("LastTimestamp", Kind::Int64),
    field("CoordinatorEpoch", Kind::Int32),
    field("CurrentTxnStartOffset", Kind::Int64),
];

static PRODUCERS_PARTITION: &[Field] =
    &[PARTITION_INDEX, ERROR_CODE, ERROR_MESSAGE, field("ActiveProducers", Kind::Array(PRODUCER))];

static PRODUCERS_TOPIC: &[Field] = &[NAME, field("Partitions", Kind::Array(PRODUCERS_PARTITION))];

pub(crate) static DESCRIBE_PRODUCERS: Shape =
    Shape { flexible_since: 0, fields: &[THROTTLE_TIME, field("Topics", Kind::Array(PRODUCERS_TOPIC))] };

static MARKED_PARTITION: &[Field] = &[PARTITION_INDEX, ERROR_CODE];

static MARKED_TOPIC: &[Field] = &[NAME, field("Partitions", Kind::Array(MARKED_PARTITION))];

static MARKER: &[Field] = &[field("ProducerId", Kind::Int64), field("Topics", Kind::Array(MARKED_TOPIC))];

pub(crate) static WRITE_TXN_MARKERS: Shape =
    Shape { flexible_since: 1, fields: &[field("Markers", Kind::Array(MARKER))] };

static ADDED_PARTITION: &[Field] = &[PARTITION_INDEX, field("PartitionErrorCode", Kind::Int16)];

static ADDED_TOPIC: &[Field] = &[NAME, field("ResultsByPartition", Kind::Array(ADDED_PARTITION))];

/// The versions for clients. Later versions are used between brokers.
pub(crate) static ADD_PARTITIONS_TO_TXN: Shape =
    Shape { flexible_since: 3, fields: &[THROTTLE_TIME, field("ResultsByTopicV3AndBelow", Kind::Array(ADDED_TOPIC))] };

/// The common response of AddOffsetsToTxn and EndTxn.
pub(crate) static DONE: Shape = Shape { flexible_since: 3, fields: &[THROTTLE_TIME, ERROR_CODE] };

pub(crate) static TXN_OFFSET_COMMIT: Shape =
    Shape { flexible_since: 3, fields: &[THROTTLE_TIME, field("Topics", Kind::Array(MARKED_TOPIC))] };

//! The shapes of the responses about transactions, producers and transaction markers.

use crate::shape::{Field, Kind, Shape, field};

static LISTED_TRANSACTION: &[Field] = &[
    field("TransactionalId", Kind::String),
    field("ProducerId", Kind::Int64),
    field("TransactionState", Kind::String),
];

pub(crate) static LIST_TRANSACTIONS: Shape = Shape {
    flexible_since: 0,
    fields: &[
        field("ThrottleTimeMs", Kind::Int32),
        field("ErrorCode", Kind::Int16),
        field("UnknownStateFilters", Kind::List(&Kind::String)),
        field("TransactionStates", Kind::Array(LISTED_TRANSACTION)),
    ],
};

static TRANSACTION_TOPIC: &[Field] = &[field("Topic", Kind::String), field("Partitions", Kind::List(&Kind::Int32))];

static DESCRIBED_TRANSACTION: &[Field] = &[
    field("ErrorCode", Kind::Int16),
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
    fields: &[field("ThrottleTimeMs", Kind::Int32), field("TransactionStates", Kind::Array(DESCRIBED_TRANSACTION))],
};

static PRODUCER: &[Field] = &[
    field("ProducerId", Kind::Int64),
    field("ProducerEpoch", Kind::Int32),
    field("LastSequence", Kind::Int32),
    field("LastTimestamp", Kind::Int64),
    field("CoordinatorEpoch", Kind::Int32),
    field("CurrentTxnStartOffset", Kind::Int64),
];

static PRODUCERS_PARTITION: &[Field] = &[
    field("PartitionIndex", Kind::Int32),
    field("ErrorCode", Kind::Int16),
    field("ErrorMessage", Kind::String).nullable_since(0),
    field("ActiveProducers", Kind::Array(PRODUCER)),
];

static PRODUCERS_TOPIC: &[Field] =
    &[field("Name", Kind::String), field("Partitions", Kind::Array(PRODUCERS_PARTITION))];

pub(crate) static DESCRIBE_PRODUCERS: Shape = Shape {
    flexible_since: 0,
    fields: &[field("ThrottleTimeMs", Kind::Int32), field("Topics", Kind::Array(PRODUCERS_TOPIC))],
};

static MARKED_PARTITION: &[Field] = &[field("PartitionIndex", Kind::Int32), field("ErrorCode", Kind::Int16)];

static MARKED_TOPIC: &[Field] = &[field("Name", Kind::String), field("Partitions", Kind::Array(MARKED_PARTITION))];

static MARKER: &[Field] = &[field("ProducerId", Kind::Int64), field("Topics", Kind::Array(MARKED_TOPIC))];

pub(crate) static WRITE_TXN_MARKERS: Shape =
    Shape { flexible_since: 1, fields: &[field("Markers", Kind::Array(MARKER))] };

static ADDED_PARTITION: &[Field] = &[field("PartitionIndex", Kind::Int32), field("PartitionErrorCode", Kind::Int16)];

static ADDED_TOPIC: &[Field] =
    &[field("Name", Kind::String), field("ResultsByPartition", Kind::Array(ADDED_PARTITION))];

/// The versions for clients. Later versions are used between brokers.
pub(crate) static ADD_PARTITIONS_TO_TXN: Shape = Shape {
    flexible_since: 3,
    fields: &[field("ThrottleTimeMs", Kind::Int32), field("ResultsByTopicV3AndBelow", Kind::Array(ADDED_TOPIC))],
};

/// The common response of AddOffsetsToTxn and EndTxn.
pub(crate) static DONE: Shape =
    Shape { flexible_since: 3, fields: &[field("ThrottleTimeMs", Kind::Int32), field("ErrorCode", Kind::Int16)] };

pub(crate) static TXN_OFFSET_COMMIT: Shape = Shape {
    flexible_since: 3,
    fields: &[field("ThrottleTimeMs", Kind::Int32), field("Topics", Kind::Array(MARKED_TOPIC))],
};

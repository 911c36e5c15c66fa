//! The shapes of the responses about the quorum, fenced brokers, reassignments and elections.

use super::fields::{ERROR_CODE, ERROR_MESSAGE, NAME, PARTITION_INDEX, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

static DESCRIBE_CLUSTER_BROKER: &[Field] = &[
    field("BrokerId", Kind::Int32),
    field("Host", Kind::String),
    field("Port", Kind::Int32),
    field("Rack", Kind::String).nullable_since(0),
    field("IsFenced", Kind::Bool).since(2),
];

pub(crate) static DESCRIBE_CLUSTER: Shape = Shape {
    flexible_since: 0,
    fields: &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        field("EndpointType", Kind::Int8).since(1),
        field("ClusterId", Kind::String),
        field("ControllerId", Kind::Int32),
        field("Brokers", Kind::Array(DESCRIBE_CLUSTER_BROKER)),
        field("ClusterAuthorizedOperations", Kind::Int32),
    ],
};

static REPLICA_STATE: &[Field] = &[
    field("ReplicaId", Kind::Int32),
    field("ReplicaDirectoryId", Kind::Uuid).since(2),
    field("LogEndOffset", Kind::Int64),
    field("LastFetchTimestamp", Kind::Int64).since(1),
    field("LastCaughtUpTimestamp", Kind::Int64).since(1),
];

static QUORUM_PARTITION: &[Field] = &[
    PARTITION_INDEX,
    ERROR_CODE,
    field("ErrorMessage", Kind::String).since(2).nullable_since(2),
    field("LeaderId", Kind::Int32),
    field("LeaderEpoch", Kind::Int32),
    field("HighWatermark", Kind::Int64),
    field("CurrentVoters", Kind::Array(REPLICA_STATE)),
    field("Observers", Kind::Array(REPLICA_STATE)),
];

static QUORUM_TOPIC: &[Field] = &[field("TopicName", Kind::String), field("Partitions", Kind::Array(QUORUM_PARTITION))];

static QUORUM_LISTENER: &[Field] = &[NAME, field("Host", Kind::String), field("Port", Kind::Uint16)];

static QUORUM_NODE: &[Field] = &[field("NodeId", Kind::Int32), field("Listeners", Kind::Array(QUORUM_LISTENER))];

pub(crate) static DESCRIBE_QUORUM: Shape = Shape {
    flexible_since: 0,
    fields: &[
        ERROR_CODE,
        field("ErrorMessage", Kind::String).since(2).nullable_since(2),
        field("Topics", Kind::Array(QUORUM_TOPIC)),
        field("Nodes", Kind::Array(QUORUM_NODE)).since(2),
    ],
};

static ELECTED_PARTITION: &[Field] = &[field("PartitionId", Kind::Int32), ERROR_CODE, ERROR_MESSAGE];

static ELECTED_TOPIC: &[Field] =
    &[field("Topic", Kind::String), field("PartitionResult", Kind::Array(ELECTED_PARTITION))];

pub(crate) static ELECT_LEADERS: Shape = Shape {
    flexible_since: 2,
    fields: &[THROTTLE_TIME, ERROR_CODE.since(1), field("ReplicaElectionResults", Kind::Array(ELECTED_TOPIC))],
};

static REASSIGNED_PARTITION: &[Field] = &[PARTITION_INDEX, ERROR_CODE, ERROR_MESSAGE];

static REASSIGNED_TOPIC: &[Field] = &[NAME, field("Partitions", Kind::Array(REASSIGNED_PARTITION))];

pub(crate) static ALTER_PARTITION_REASSIGNMENTS: Shape = Shape {
    flexible_since: 0,
    fields: &[
        THROTTLE_TIME,
        field("AllowReplicationFactorChange", Kind::Bool).since(1),
        ERROR_CODE,
        ERROR_MESSAGE,
        field("Responses", Kind::Array(REASSIGNED_TOPIC)),
    ],
};

static ONGOING_PARTITION: &[Field] = &[
    PARTITION_INDEX,
    field("Replicas", Kind::List(&Kind::Int32)),
    field("AddingReplicas", Kind::List(&Kind::Int32)),
    field("RemovingReplicas", Kind::List(&Kind::Int32)),
];

static ONGOING_TOPIC: &[Field] = &[NAME, field("Partitions", Kind::Array(ONGOING_PARTITION))];

pub(crate) static LIST_PARTITION_REASSIGNMENTS: Shape = Shape {
    flexible_since: 0,
    fields: &[THROTTLE_TIME, ERROR_CODE, ERROR_MESSAGE, field("Topics", Kind::Array(ONGOING_TOPIC))],
};

/// The common response of UnregisterBroker, AddRaftVoter and RemoveRaftVoter.
pub(crate) static DONE_OR_NOT: Shape = Shape { flexible_since: 0, fields: &[THROTTLE_TIME, ERROR_CODE, ERROR_MESSAGE] };

static UPDATABLE_FEATURE_RESULT: &[Field] = &[field("Feature", Kind::String), ERROR_CODE, ERROR_MESSAGE];

pub(crate) static UPDATE_FEATURES: Shape = Shape {
    flexible_since: 0,
    fields: &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        field("Results", Kind::Array(UPDATABLE_FEATURE_RESULT)).until(1),
    ],
};

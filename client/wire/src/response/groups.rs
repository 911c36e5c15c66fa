//! The shapes of the responses about consumer groups and their committed offsets.

use super::fields::{ERROR_CODE, ERROR_MESSAGE, NAME, PARTITION_INDEX, THROTTLE_TIME};
use crate::shape::{Field, Kind, Shape, field};

static COORDINATOR: &[Field] = &[
    field("Key", Kind::String),
    field("NodeId", Kind::Int32),
    field("Host", Kind::String),
    field("Port", Kind::Int32),
    ERROR_CODE,
    ERROR_MESSAGE,
];

pub(crate) static FIND_COORDINATOR: Shape = Shape {
    flexible_since: 3,
    fields: &[
        THROTTLE_TIME.since(1),
        ERROR_CODE.until(3),
        field("ErrorMessage", Kind::String).since(1).until(3).nullable_since(1),
        field("NodeId", Kind::Int32).until(3),
        field("Host", Kind::String).until(3),
        field("Port", Kind::Int32).until(3),
        field("Coordinators", Kind::Array(COORDINATOR)).since(4),
    ],
};

static COMMITTED_PARTITION: &[Field] = &[PARTITION_INDEX, ERROR_CODE];

static COMMITTED_TOPIC: &[Field] =
    &[NAME.until(9), field("TopicId", Kind::Uuid).since(10), field("Partitions", Kind::Array(COMMITTED_PARTITION))];

pub(crate) static OFFSET_COMMIT: Shape =
    Shape { flexible_since: 8, fields: &[THROTTLE_TIME.since(3), field("Topics", Kind::Array(COMMITTED_TOPIC))] };

static DELETED_TOPIC: &[Field] = &[NAME, field("Partitions", Kind::Array(COMMITTED_PARTITION))];

pub(crate) static OFFSET_DELETE: Shape = Shape {
    flexible_since: i16::MAX,
    fields: &[ERROR_CODE, THROTTLE_TIME, field("Topics", Kind::Array(DELETED_TOPIC))],
};

static FETCHED_PARTITION: &[Field] = &[
    PARTITION_INDEX,
    field("CommittedOffset", Kind::Int64),
    field("CommittedLeaderEpoch", Kind::Int32).since(5),
    field("Metadata", Kind::String).nullable_since(0),
    ERROR_CODE,
];

static FETCHED_TOPIC: &[Field] =
    &[NAME.until(9), field("TopicId", Kind::Uuid).since(10), field("Partitions", Kind::Array(FETCHED_PARTITION))];

static FETCHED_GROUP: &[Field] =
    &[field("GroupId", Kind::String), field("Topics", Kind::Array(FETCHED_TOPIC)), ERROR_CODE];

pub(crate) static OFFSET_FETCH: Shape = Shape {
    flexible_since: 6,
    fields: &[
        THROTTLE_TIME.since(3),
        field("Topics", Kind::Array(FETCHED_TOPIC)).until(7),
        ERROR_CODE.since(2).until(7),
        field("Groups", Kind::Array(FETCHED_GROUP)).since(8),
    ],
};

static MEMBER: &[Field] = &[
    field("MemberId", Kind::String),
    field("GroupInstanceId", Kind::String).since(4).nullable_since(4),
    field("ClientId", Kind::String),
    field("ClientHost", Kind::String),
    field("MemberMetadata", Kind::Bytes),
    field("MemberAssignment", Kind::Bytes),
];

static DESCRIBED_GROUP: &[Field] = &[
    ERROR_CODE,
    field("ErrorMessage", Kind::String).since(6).nullable_since(6),
    field("GroupId", Kind::String),
    field("GroupState", Kind::String),
    field("ProtocolType", Kind::String),
    field("ProtocolData", Kind::String),
    field("Members", Kind::Array(MEMBER)),
    field("AuthorizedOperations", Kind::Int32).since(3),
];

pub(crate) static DESCRIBE_GROUPS: Shape =
    Shape { flexible_since: 5, fields: &[THROTTLE_TIME.since(1), field("Groups", Kind::Array(DESCRIBED_GROUP))] };

static CONSUMED_TOPIC: &[Field] =
    &[field("TopicId", Kind::Uuid), field("TopicName", Kind::String), field("Partitions", Kind::List(&Kind::Int32))];

static CONSUMED: &[Field] = &[field("TopicPartitions", Kind::Array(CONSUMED_TOPIC))];

static CONSUMER: &[Field] = &[
    field("MemberId", Kind::String),
    field("InstanceId", Kind::String).nullable_since(0),
    field("RackId", Kind::String).nullable_since(0),
    field("MemberEpoch", Kind::Int32),
    field("ClientId", Kind::String),
    field("ClientHost", Kind::String),
    field("SubscribedTopicNames", Kind::List(&Kind::String)),
    field("SubscribedTopicRegex", Kind::String).nullable_since(0),
    field("Assignment", Kind::Struct(CONSUMED)),
    field("TargetAssignment", Kind::Struct(CONSUMED)),
    field("MemberType", Kind::Int8).since(1),
];

static DESCRIBED_CONSUMERS: &[Field] = &[
    ERROR_CODE,
    ERROR_MESSAGE,
    field("GroupId", Kind::String),
    field("GroupState", Kind::String),
    field("GroupEpoch", Kind::Int32),
    field("AssignmentEpoch", Kind::Int32),
    field("AssignorName", Kind::String),
    field("Members", Kind::Array(CONSUMER)),
    field("AuthorizedOperations", Kind::Int32),
];

pub(crate) static CONSUMER_GROUP_DESCRIBE: Shape =
    Shape { flexible_since: 0, fields: &[THROTTLE_TIME, field("Groups", Kind::Array(DESCRIBED_CONSUMERS))] };

static SHARER: &[Field] = &[
    field("MemberId", Kind::String),
    field("RackId", Kind::String).nullable_since(0),
    field("MemberEpoch", Kind::Int32),
    field("ClientId", Kind::String),
    field("ClientHost", Kind::String),
    field("SubscribedTopicNames", Kind::List(&Kind::String)),
    field("Assignment", Kind::Struct(CONSUMED)),
];

static DESCRIBED_SHARERS: &[Field] = &[
    ERROR_CODE,
    ERROR_MESSAGE,
    field("GroupId", Kind::String),
    field("GroupState", Kind::String),
    field("GroupEpoch", Kind::Int32),
    field("AssignmentEpoch", Kind::Int32),
    field("AssignorName", Kind::String),
    field("Members", Kind::Array(SHARER)),
    field("AuthorizedOperations", Kind::Int32),
];

pub(crate) static SHARE_GROUP_DESCRIBE: Shape =
    Shape { flexible_since: 0, fields: &[THROTTLE_TIME, field("Groups", Kind::Array(DESCRIBED_SHARERS))] };

static SHARED_PARTITION: &[Field] =
    &[PARTITION_INDEX, field("StartOffset", Kind::Int64), field("LeaderEpoch", Kind::Int32), ERROR_CODE, ERROR_MESSAGE];

static SHARED_TOPIC: &[Field] = &[
    field("TopicName", Kind::String),
    field("TopicId", Kind::Uuid),
    field("Partitions", Kind::Array(SHARED_PARTITION)),
];

static SHARED_OFFSETS: &[Field] =
    &[field("GroupId", Kind::String), field("Topics", Kind::Array(SHARED_TOPIC)), ERROR_CODE, ERROR_MESSAGE];

pub(crate) static DESCRIBE_SHARE_GROUP_OFFSETS: Shape =
    Shape { flexible_since: 0, fields: &[THROTTLE_TIME, field("Groups", Kind::Array(SHARED_OFFSETS))] };

static SHARE_ASSIGNMENT: &[Field] = &[field(
    "TopicPartitions",
    Kind::Array(&[field("TopicId", Kind::Uuid), field("Partitions", Kind::List(&Kind::Int32))]),
)];

pub(crate) static SHARE_GROUP_HEARTBEAT: Shape = Shape {
    flexible_since: 0,
    fields: &[
        THROTTLE_TIME,
        ERROR_CODE,
        ERROR_MESSAGE,
        field("MemberId", Kind::String).nullable_since(0),
        field("MemberEpoch", Kind::Int32),
        field("HeartbeatIntervalMs", Kind::Int32),
        field("Assignment", Kind::Struct(SHARE_ASSIGNMENT)).nullable_since(0),
    ],
};

static RESET_TOPIC: &[Field] = &[
    field("TopicName", Kind::String),
    field("TopicId", Kind::Uuid),
    field("Partitions", Kind::Array(&[PARTITION_INDEX, ERROR_CODE, ERROR_MESSAGE])),
];

pub(crate) static ALTER_SHARE_GROUP_OFFSETS: Shape = Shape {
    flexible_since: 0,
    fields: &[THROTTLE_TIME, ERROR_CODE, ERROR_MESSAGE, field("Responses", Kind::Array(RESET_TOPIC))],
};

static LISTED_GROUP: &[Field] = &[
    field("GroupId", Kind::String),
    field("ProtocolType", Kind::String),
    field("GroupState", Kind::String).since(4),
    field("GroupType", Kind::String).since(5),
];

pub(crate) static LIST_GROUPS: Shape = Shape {
    flexible_since: 3,
    fields: &[THROTTLE_TIME.since(1), ERROR_CODE, field("Groups", Kind::Array(LISTED_GROUP))],
};

static DELETED_GROUP: &[Field] = &[field("GroupId", Kind::String), ERROR_CODE];

pub(crate) static DELETE_GROUPS: Shape =
    Shape { flexible_since: 2, fields: &[THROTTLE_TIME, field("Results", Kind::Array(DELETED_GROUP))] };

static JOINED_MEMBER: &[Field] = &[
    field("MemberId", Kind::String),
    field("GroupInstanceId", Kind::String).since(5).nullable_since(5),
    field("Metadata", Kind::Bytes),
];

pub(crate) static JOIN_GROUP: Shape = Shape {
    flexible_since: 6,
    fields: &[
        THROTTLE_TIME.since(2),
        ERROR_CODE,
        field("GenerationId", Kind::Int32),
        field("ProtocolType", Kind::String).since(7).nullable_since(7),
        field("ProtocolName", Kind::String).nullable_since(7),
        field("Leader", Kind::String),
        field("SkipAssignment", Kind::Bool).since(9),
        field("MemberId", Kind::String),
        field("Members", Kind::Array(JOINED_MEMBER)),
    ],
};

pub(crate) static SYNC_GROUP: Shape = Shape {
    flexible_since: 4,
    fields: &[
        THROTTLE_TIME.since(1),
        ERROR_CODE,
        field("ProtocolType", Kind::String).since(5).nullable_since(5),
        field("ProtocolName", Kind::String).since(5).nullable_since(5),
        field("Assignment", Kind::Bytes),
    ],
};

pub(crate) static HEARTBEAT: Shape = Shape { flexible_since: 4, fields: &[THROTTLE_TIME.since(1), ERROR_CODE] };

static LEFT_MEMBER: &[Field] =
    &[field("MemberId", Kind::String), field("GroupInstanceId", Kind::String).nullable_since(0), ERROR_CODE];

pub(crate) static LEAVE_GROUP: Shape = Shape {
    flexible_since: 4,
    fields: &[THROTTLE_TIME.since(1), ERROR_CODE, field("Members", Kind::Array(LEFT_MEMBER)).since(3)],
};

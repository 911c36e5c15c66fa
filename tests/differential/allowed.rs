//! The intended differences from Apache Kafka 4.4, each with its reason. There may be at most 15, and none in an error
//! code.

use crate::compare::AllowedDifference;

/// The allowed differences.
pub const ALLOWED: &[AllowedDifference] = &[
    AllowedDifference {
        case: "ApiVersions*",
        path: "api_keys*",
        reason: "only the served APIs are listed, with the served versions",
    },
    AllowedDifference {
        case: "ApiVersions*",
        path: "*features*",
        reason: "unsupported features (KRaft, eligible leader replicas) are not listed, and the epoch is an offset in Tidemark's metadata log",
    },
    AllowedDifference { case: "*", path: "*configs[name=tidemark.*", reason: "Tidemark has topic configs of its own" },
    AllowedDifference {
        case: "*",
        path: "*configs[name=write.caching]*",
        reason: "a topic config of our own: when acks=all waits for the disk",
    },
    AllowedDifference { case: "*", path: "*configs.len", reason: "Tidemark also lists its own topic configs" },
    AllowedDifference {
        case: "*",
        path: "*error_message",
        reason: "error messages are Tidemark's own, and a success has none; Kafka sometimes sends the name of NONE",
    },
    AllowedDifference {
        case: "*",
        path: "*configs[name=min.insync.replicas].config_source",
        reason: "Kafka writes it as a setting of the whole cluster when it formats one; here it is a default",
    },
    AllowedDifference {
        case: "DescribeLogDirs*",
        path: "*partition_size",
        reason: "a segment opens with a header frame, and holds internal frames",
    },
    AllowedDifference {
        case: "Produce, packed, *",
        path: "*record_errors*",
        reason: "compressed records are validated by their batch header, so one entry covers all of them",
    },
    AllowedDifference {
        case: "ListOffsets after all are gone, -3",
        path: "topics[*].partitions[*].*",
        reason: "Kafka returns an unreadable record below the log start offset; Tidemark returns none",
    },
    AllowedDifference {
        case: "Fetch, records with offset deltas 1, 1, 2",
        path: "*records*",
        reason: "each record gets its own offset, as in Kafka when it compresses; otherwise Kafka assigns 1 twice, and consumers skip the second record",
    },
];

//! SumUpPartitions, a Tidemark request that spares a check of a healthy cluster the list of all its partitions.

use kafka_protocol::protocol::Request;
use tidemark_wire::own_message::{exchanges, fields};

fields! {
    /// Asks one broker. It needs Describe on the cluster.
    SumUpPartitionsRequest {
        /// The id of the broker that the client means to ask.
        broker_id: i32,
    }

    /// The totals are 0 unless the partitions are healthy.
    SumUpPartitionsResponse {
        /// The error, or 0.
        error_code: i16,
        /// Whether the broker knows of no partition that lacks a leader, moves, or has a replica that is behind or damaged.
        /// It is false for a client that may describe only some topics.
        are_healthy: bool,
        /// The partitions of the cluster.
        partitions: i32,
        /// Whether a topic of a user has only one replica.
        has_single_replicas: bool,
        /// The partitions that this broker leads.
        leads: i32,
        /// Its replicas.
        holds: i32,
        /// Their size, to within a hundredth.
        bytes: i64,
        /// The free bytes of its disk, or -1.
        usable_bytes: i64,
        /// The size of its disk, or -1.
        total_bytes: i64,
    }
}

exchanges! {
    30200 "SumUpPartitions": SumUpPartitionsRequest => SumUpPartitionsResponse;
}

/// Key, first and last version of the request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(SumUpPartitionsRequest::KEY, 0, 0)];

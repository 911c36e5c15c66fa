//! The state of the metadata log's replicas, as DescribeQuorum reports it. `raft` implements the consensus.

/// The state of one replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The id of the replica's broker.
    pub broker_id: i32,
    /// The log end offset as the leader knows it, or -1.
    pub log_end_offset: i64,
    /// The time of the leader's last contact with the replica in milliseconds since 1970, or -1.
    pub last_fetch_ms: i64,
    /// The last time at which the replica had all committed records in milliseconds since 1970, or -1.
    pub last_caught_up_ms: i64,
}

/// The state of all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The leader's broker id, or -1 if it is unknown.
    pub leader_id: i32,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// Offset after the last committed record.
    pub high_watermark: i64,
    /// The replicas that vote.
    pub voters: Vec<QuorumReplica>,
    /// The replicas that follow the log without voting.
    pub observers: Vec<QuorumReplica>,
}

//! The controller's errors, with one variant for each response that a client or a broker can distinguish.

use super::log::ProposeError;

/// A rejected request. The message is Kafka's where Kafka has one.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControllerError {
    /// INVALID_TOPIC_EXCEPTION (17).
    #[error("{0}")]
    InvalidTopic(String),
    /// TOPIC_ALREADY_EXISTS (36).
    #[error("Topic '{0}' already exists.")]
    TopicExists(String),
    /// UNKNOWN_TOPIC_OR_PARTITION (3).
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    /// UNKNOWN_TOPIC_OR_PARTITION (3), for the APIs in which Kafka names the topic.
    #[error("The topic '{0}' does not exist.")]
    NoSuchTopic(String),
    /// UNKNOWN_TOPIC_OR_PARTITION (3), with a message that is specific to the API.
    #[error("{0}")]
    NoSuchPartition(String),
    /// UNKNOWN_TOPIC_ID (100).
    #[error("This server does not host this topic ID.")]
    UnknownTopicId,
    /// INVALID_PARTITIONS (37).
    #[error("{0}")]
    InvalidPartitions(String),
    /// INVALID_REPLICATION_FACTOR (38).
    #[error("{0}")]
    InvalidReplicationFactor(String),
    /// INVALID_REPLICA_ASSIGNMENT (39).
    #[error("{0}")]
    InvalidAssignment(String),
    /// INVALID_CONFIG (40).
    #[error("{0}")]
    InvalidConfig(String),
    /// INVALID_REQUEST (42).
    #[error("{0}")]
    InvalidRequest(String),
    /// POLICY_VIOLATION (44).
    #[error("{0}")]
    PolicyViolation(String),
    /// PREFERRED_LEADER_NOT_AVAILABLE (80).
    #[error("The preferred leader was not available.")]
    PreferredLeaderNotAvailable,
    /// ELIGIBLE_LEADERS_NOT_AVAILABLE (83).
    #[error("Eligible topic partition leaders are not available.")]
    EligibleLeadersNotAvailable,
    /// ELECTION_NOT_NEEDED (84).
    #[error("Leader election not needed for topic partition.")]
    ElectionNotNeeded,
    /// NO_REASSIGNMENT_IN_PROGRESS (85).
    #[error("No partition reassignment is in progress.")]
    NoReassignmentInProgress,
    /// BROKER_ID_NOT_REGISTERED (102).
    #[error("Broker ID {0} is not currently registered")]
    BrokerNotRegistered(i32),
    /// INVALID_UPDATE_VERSION (95).
    #[error("{0}")]
    InvalidUpdateVersion(String),
    /// UNSUPPORTED_VERSION (35): the change needs a higher level of `tidemark.version`.
    #[error(
        "This change needs level {needed} of tidemark.version, and the cluster has level {level}. Upgrade all brokers, and then run `tidemark cluster upgrade`."
    )]
    LevelTooLow {
        /// The first level at which the change is possible.
        needed: i16,
        /// The cluster's level.
        level: i16,
    },
    /// REQUEST_TIMED_OUT (7).
    #[error("{0}")]
    TimedOut(String),
    /// UNSUPPORTED_VERSION (35): the voters of this cluster cannot be changed.
    #[error("{0}")]
    FixedVoters(String),
    /// INCONSISTENT_CLUSTER_ID (104).
    #[error("The cluster id does not match.")]
    InconsistentClusterId,
    /// DUPLICATE_VOTER (126).
    #[error("{0}")]
    DuplicateVoter(String),
    /// VOTER_NOT_FOUND (127).
    #[error("{0}")]
    VoterNotFound(String),
    /// PRODUCER_FENCED (90): another mirror process has claimed the topic, or it is no longer mirrored.
    #[error("{0}")]
    MirrorFenced(String),
    /// KAFKA_STORAGE_ERROR (56) or NOT_CONTROLLER (41), depending on the log's error.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

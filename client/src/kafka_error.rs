//! Kafka's error codes with their names, meanings and retriability, as in `org.apache.kafka.common.protocol.Errors` of
//! Kafka 4.4.

use std::{borrow::Cow, fmt};

/// An error from a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaError {
    /// Kafka's number; never 0.
    pub code: i16,
    /// Kafka's name, or `UNKNOWN` for this client does not know the error code.
    pub name: &'static str,
    /// The broker's message, or else the meaning of the code.
    pub message: Cow<'static, str>,
    /// Whether the same request may succeed later.
    pub retryable: bool,
}

impl KafkaError {
    /// The broker had an unexpected error.
    pub const UNKNOWN_SERVER_ERROR: i16 = -1;
    /// The offset is not between the log's start and its end.
    pub const OFFSET_OUT_OF_RANGE: i16 = 1;
    /// The broker knows no such topic or partition.
    pub const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    /// The partition has no leader at the moment.
    pub const LEADER_NOT_AVAILABLE: i16 = 5;
    /// The request has not reached a controller.
    pub const NOT_CONTROLLER: i16 = 41;
    /// The broker does not lead the partition, or not any more.
    pub const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    /// The request timed out at the broker.
    pub const REQUEST_TIMED_OUT: i16 = 7;
    /// The broker disconnected before it responded.
    pub const NETWORK_EXCEPTION: i16 = 13;
    /// The leader cannot serve the offset yet.
    pub(crate) const OFFSET_NOT_AVAILABLE: i16 = 78;
    /// The group has another generation.
    pub const ILLEGAL_GENERATION: i16 = 22;
    /// The group is rebalancing.
    pub const REBALANCE_IN_PROGRESS: i16 = 27;
    /// The replication factor is zero or exceeds the number of brokers.
    pub const INVALID_REPLICATION_FACTOR: i16 = 38;
    /// The request exceeded the mutation quota and had no effect.
    pub const THROTTLING_QUOTA_EXCEEDED: i16 = 89;
    /// The member must join again with the id it was given.
    pub const MEMBER_ID_REQUIRED: i16 = 79;
    /// The coordinator knows no such member, or takes offsets from members only.
    pub const UNKNOWN_MEMBER_ID: i16 = 25;
    /// There is no such transactional id.
    pub const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
    /// The group has members.
    pub const NON_EMPTY_GROUP: i16 = 68;
    /// There is no such group.
    pub const GROUP_ID_NOT_FOUND: i16 = 69;
    /// The records were written, but to fewer replicas than `min.insync.replicas` requires.
    pub const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
    /// The broker's disk failed.
    pub const KAFKA_STORAGE_ERROR: i16 = 56;
    /// The producer id does not belong to the producer.
    pub const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
    /// The batch is larger than the topic allows.
    pub const MESSAGE_TOO_LARGE: i16 = 10;
    /// The broker does not support this version of the request.
    pub const UNSUPPORTED_VERSION: i16 = 35;
    /// A topic of this name exists.
    pub const TOPIC_ALREADY_EXISTS: i16 = 36;
    /// The sequence does not follow the last one written.
    pub const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
    /// The sequence was written before.
    pub const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
    /// The requested replica is already the leader.
    pub const ELECTION_NOT_NEEDED: i16 = 84;
    /// The broker knows no topic with this id.
    pub const UNKNOWN_TOPIC_ID: i16 = 100;
    /// The producer's epoch is not the current one.
    pub const INVALID_PRODUCER_EPOCH: i16 = 47;
    /// The broker has no state for the producer id.
    pub const UNKNOWN_PRODUCER_ID: i16 = 59;
    /// The ACLs do not allow the operation on the topic.
    pub const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    /// The ACLs do not allow the operation on the consumer group.
    pub const GROUP_AUTHORIZATION_FAILED: i16 = 30;
    /// The ACLs do not allow the operation on the cluster.
    pub const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
    /// The ACLs do not allow the use of the transactional id.
    pub const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
    /// The listener does not offer the SASL mechanism.
    pub const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
    /// The broker did not expect a SASL request.
    pub const ILLEGAL_SASL_STATE: i16 = 34;
    /// The cluster has no authorizer.
    pub const SECURITY_DISABLED: i16 = 54;
    /// The broker rejected the password or token.
    pub const SASL_AUTHENTICATION_FAILED: i16 = 58;
    /// A worker of a share group does not hold the lock of the record.
    pub const INVALID_RECORD_STATE: i16 = 121;

    /// Returns the error for a code with its default message. See [`Self::from_code`] for code 0.
    pub fn new(code: i16) -> Self {
        let row = TABLE.binary_search_by_key(&code, |row| row.code).ok().and_then(|at| TABLE.get(at));
        let (name, message, retryable) = row
            .map_or(("UNKNOWN", "this client does not know the error code", false), |row| {
                (row.name, row.message, row.retryable)
            });
        Self { code, name, message: message.into(), retryable }
    }

    /// Returns the error for a code, or `None` for code 0.
    pub fn from_code(code: i16) -> Option<Self> {
        (code != 0).then(|| Self::new(code))
    }

    /// Replaces the default message with the broker's, if there is one.
    #[must_use]
    pub fn with_message(mut self, message: Option<impl Into<String>>) -> Self {
        if let Some(message) = message.map(Into::into).filter(|message: &String| !message.is_empty()) {
            self.message = message.into();
        }
        self
    }

    /// Whether the error shows that the cached metadata is stale.
    pub fn metadata_stale(&self) -> bool {
        matches!(self.code, 3 | 5 | 6 | 9 | 13 | 56 | 72 | 74 | 80 | 83 | 84 | 100 | 103 | 75)
    }
}

impl fmt::Display for KafkaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.name, self.code, self.message)
    }
}

impl std::error::Error for KafkaError {}

struct Row {
    code: i16,
    name: &'static str,
    retryable: bool,
    message: &'static str,
}

const fn fatal(code: i16, name: &'static str, message: &'static str) -> Row {
    Row { code, name, retryable: false, message }
}

const fn retriable(code: i16, name: &'static str, message: &'static str) -> Row {
    Row { code, name, retryable: true, message }
}

/// The table is sorted by error code.
#[rustfmt::skip]
static TABLE: &[Row] = &[
    fatal(-1, "UNKNOWN_SERVER_ERROR", "the broker had an unexpected error"),
    fatal(1, "OFFSET_OUT_OF_RANGE", "the offset is not between the log's start and its end"),
    retriable(2, "CORRUPT_MESSAGE", "the batch has a wrong checksum or length, or a record for a compacted topic has no key"),
    retriable(3, "UNKNOWN_TOPIC_OR_PARTITION", "the topic or partition does not exist on this broker"),
    fatal(4, "INVALID_FETCH_SIZE", "the fetch size is not valid"),
    retriable(5, "LEADER_NOT_AVAILABLE", "the partition has no leader at the moment"),
    retriable(6, "NOT_LEADER_OR_FOLLOWER", "the broker is not the partition's leader, or holds no replica of it"),
    retriable(7, "REQUEST_TIMED_OUT", "the request timed out on the broker"),
    fatal(8, "BROKER_NOT_AVAILABLE", "the broker is not available"),
    retriable(9, "REPLICA_NOT_AVAILABLE", "the replica is not available"),
    fatal(10, "MESSAGE_TOO_LARGE", "the batch is larger than the topic allows"),
    fatal(11, "STALE_CONTROLLER_EPOCH", "the controller has moved to another broker"),
    fatal(12, "OFFSET_METADATA_TOO_LARGE", "the metadata of a committed offset is too long"),
    retriable(13, "NETWORK_EXCEPTION", "the broker disconnected before it responded"),
    retriable(14, "COORDINATOR_LOAD_IN_PROGRESS", "the coordinator is still loading"),
    retriable(15, "COORDINATOR_NOT_AVAILABLE", "there is no coordinator at the moment"),
    retriable(16, "NOT_COORDINATOR", "the broker is not the coordinator"),
    fatal(17, "INVALID_TOPIC_EXCEPTION", "the topic's name is not valid, or the topic must not be written"),
    fatal(18, "RECORD_LIST_TOO_LARGE", "the batch is larger than a segment"),
    retriable(19, "NOT_ENOUGH_REPLICAS", "fewer replicas are in sync than min.insync.replicas requires; nothing was written"),
    retriable(20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND", "the records were written, but to fewer replicas than min.insync.replicas requires"),
    fatal(21, "INVALID_REQUIRED_ACKS", "acks must be -1, 0 or 1"),
    fatal(22, "ILLEGAL_GENERATION", "the generation id is not the group's current one"),
    fatal(23, "INCONSISTENT_GROUP_PROTOCOL", "the members share no protocol"),
    fatal(24, "INVALID_GROUP_ID", "the group's name is not valid"),
    fatal(25, "UNKNOWN_MEMBER_ID", "the coordinator does not know this member id"),
    fatal(26, "INVALID_SESSION_TIMEOUT", "the session timeout is outside the broker's limits"),
    fatal(27, "REBALANCE_IN_PROGRESS", "the group is rebalancing"),
    fatal(28, "INVALID_COMMIT_OFFSET_SIZE", "the committed offsets are too large together"),
    fatal(29, "TOPIC_AUTHORIZATION_FAILED", "the principal is not authorized for this operation on the topic"),
    fatal(30, "GROUP_AUTHORIZATION_FAILED", "the principal is not authorized for this operation on the group"),
    fatal(31, "CLUSTER_AUTHORIZATION_FAILED", "the principal is not authorized for this operation on the cluster"),
    fatal(32, "INVALID_TIMESTAMP", "the record's timestamp is outside the topic's limits"),
    fatal(33, "UNSUPPORTED_SASL_MECHANISM", "the broker offers no such SASL mechanism"),
    fatal(34, "ILLEGAL_SASL_STATE", "the request is not allowed at this step of authentication"),
    fatal(35, "UNSUPPORTED_VERSION", "the broker does not support this version of the request"),
    fatal(36, "TOPIC_ALREADY_EXISTS", "a topic of this name exists"),
    fatal(37, "INVALID_PARTITIONS", "the number of partitions is not valid"),
    fatal(38, "INVALID_REPLICATION_FACTOR", "the replication factor is below one or above the number of brokers"),
    fatal(39, "INVALID_REPLICA_ASSIGNMENT", "the replica assignment is not valid"),
    fatal(40, "INVALID_CONFIG", "the configuration is not valid"),
    retriable(41, "NOT_CONTROLLER", "the broker is not the controller"),
    fatal(42, "INVALID_REQUEST", "the request is malformed or inconsistent"),
    fatal(43, "UNSUPPORTED_FOR_MESSAGE_FORMAT", "the stored message format does not support this request"),
    fatal(44, "POLICY_VIOLATION", "the request violates a policy of the cluster"),
    fatal(45, "OUT_OF_ORDER_SEQUENCE_NUMBER", "the sequence number does not follow the last one written"),
    fatal(46, "DUPLICATE_SEQUENCE_NUMBER", "the sequence number was already written"),
    fatal(47, "INVALID_PRODUCER_EPOCH", "the producer's epoch is not the current one"),
    fatal(48, "INVALID_TXN_STATE", "the transaction is not in a state that allows this"),
    fatal(49, "INVALID_PRODUCER_ID_MAPPING", "the producer id does not belong to the transactional id"),
    fatal(50, "INVALID_TRANSACTION_TIMEOUT", "the transaction timeout is above the broker's limit"),
    retriable(51, "CONCURRENT_TRANSACTIONS", "another change of the same transaction is running"),
    fatal(52, "TRANSACTION_COORDINATOR_FENCED", "the transaction coordinator is no longer the current one"),
    fatal(53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", "the principal may not use the transactional id"),
    fatal(54, "SECURITY_DISABLED", "security is switched off"),
    fatal(55, "OPERATION_NOT_ATTEMPTED", "the operation was not attempted, because another part of the request failed"),
    retriable(56, "KAFKA_STORAGE_ERROR", "the broker's disk or its store failed; `tidemark cluster status` has the cause"),
    fatal(57, "LOG_DIR_NOT_FOUND", "the broker has no such log directory"),
    fatal(58, "SASL_AUTHENTICATION_FAILED", "authentication failed"),
    fatal(59, "UNKNOWN_PRODUCER_ID", "the broker has no state for the producer id"),
    fatal(60, "REASSIGNMENT_IN_PROGRESS", "the partition is being moved"),
    fatal(61, "DELEGATION_TOKEN_AUTH_DISABLED", "delegation tokens are switched off"),
    fatal(62, "DELEGATION_TOKEN_NOT_FOUND", "there is no such delegation token"),
    fatal(63, "DELEGATION_TOKEN_OWNER_MISMATCH", "the principal does not own the delegation token"),
    fatal(64, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", "delegation token requests are not allowed on this connection"),
    fatal(65, "DELEGATION_TOKEN_AUTHORIZATION_FAILED", "the principal is not authorized for this operation on the delegation token"),
    fatal(66, "DELEGATION_TOKEN_EXPIRED", "the delegation token has expired"),
    fatal(67, "INVALID_PRINCIPAL_TYPE", "the kind of principal is not supported"),
    fatal(68, "NON_EMPTY_GROUP", "the group has members"),
    fatal(69, "GROUP_ID_NOT_FOUND", "there is no such group"),
    retriable(70, "FETCH_SESSION_ID_NOT_FOUND", "the broker has no such fetch session"),
    retriable(71, "INVALID_FETCH_SESSION_EPOCH", "the fetch session epoch is not the expected one"),
    retriable(72, "LISTENER_NOT_FOUND", "the leader has no listener that matches the one used for the request"),
    fatal(73, "TOPIC_DELETION_DISABLED", "topic deletion is disabled"),
    retriable(74, "FENCED_LEADER_EPOCH", "the leader epoch is older than the broker's"),
    retriable(75, "UNKNOWN_LEADER_EPOCH", "the leader epoch is newer than the broker's"),
    fatal(76, "UNSUPPORTED_COMPRESSION_TYPE", "the batch's codec is not supported here"),
    fatal(77, "STALE_BROKER_EPOCH", "the broker epoch is stale"),
    retriable(78, "OFFSET_NOT_AVAILABLE", "the new leader does not know its high watermark yet"),
    fatal(79, "MEMBER_ID_REQUIRED", "the member must join again with the id it was given"),
    retriable(80, "PREFERRED_LEADER_NOT_AVAILABLE", "the preferred leader is not available"),
    fatal(81, "GROUP_MAX_SIZE_REACHED", "the group is full"),
    fatal(82, "FENCED_INSTANCE_ID", "another member uses the same instance id"),
    retriable(83, "ELIGIBLE_LEADERS_NOT_AVAILABLE", "no replica is eligible to become the leader"),
    retriable(84, "ELECTION_NOT_NEEDED", "the partition needs no leader election"),
    fatal(85, "NO_REASSIGNMENT_IN_PROGRESS", "no partition is being moved"),
    fatal(86, "GROUP_SUBSCRIBED_TO_TOPIC", "the group is subscribed to the topic"),
    fatal(87, "INVALID_RECORD", "a record breaks a rule of the topic"),
    retriable(88, "UNSTABLE_OFFSET_COMMIT", "a transaction has pending offsets"),
    retriable(89, "THROTTLING_QUOTA_EXCEEDED", "a quota is used up"),
    fatal(90, "PRODUCER_FENCED", "a newer producer with the same transactional id has fenced this one"),
    fatal(91, "RESOURCE_NOT_FOUND", "there is no such resource"),
    fatal(92, "DUPLICATE_RESOURCE", "the same resource is named twice"),
    fatal(93, "UNACCEPTABLE_CREDENTIAL", "the credential is not acceptable"),
    fatal(94, "INCONSISTENT_VOTER_SET", "the broker is not one of the expected voters"),
    fatal(95, "INVALID_UPDATE_VERSION", "the requested version is not valid for this update"),
    fatal(96, "FEATURE_UPDATE_FAILED", "features could not be updated"),
    fatal(97, "PRINCIPAL_DESERIALIZATION_FAILURE", "the forwarded principal could not be read"),
    fatal(98, "SNAPSHOT_NOT_FOUND", "there is no such snapshot"),
    fatal(99, "POSITION_OUT_OF_RANGE", "the position is outside the snapshot"),
    retriable(100, "UNKNOWN_TOPIC_ID", "the broker knows no topic with this id"),
    fatal(101, "DUPLICATE_BROKER_REGISTRATION", "another broker uses this node id"),
    fatal(102, "BROKER_ID_NOT_REGISTERED", "no broker has registered with this node id"),
    retriable(103, "INCONSISTENT_TOPIC_ID", "the log belongs to a topic with another id"),
    fatal(104, "INCONSISTENT_CLUSTER_ID", "the request is meant for another cluster"),
    fatal(105, "TRANSACTIONAL_ID_NOT_FOUND", "there is no such transactional id"),
    retriable(106, "FETCH_SESSION_TOPIC_ID_ERROR", "the fetch session mixes topic names and ids"),
    fatal(107, "INELIGIBLE_REPLICA", "a replica may not join the in-sync replicas"),
    fatal(108, "NEW_LEADER_ELECTED", "the update succeeded, but the leader has changed"),
    fatal(109, "OFFSET_MOVED_TO_TIERED_STORAGE", "the offset has moved to tiered storage"),
    fatal(110, "FENCED_MEMBER_EPOCH", "the member's epoch is fenced; it must rejoin"),
    fatal(111, "UNRELEASED_INSTANCE_ID", "another member still holds the instance id"),
    fatal(112, "UNSUPPORTED_ASSIGNOR", "the group does not support the assignor"),
    fatal(113, "STALE_MEMBER_EPOCH", "the member's epoch is stale; it will get a newer one"),
    fatal(114, "MISMATCHED_ENDPOINT_TYPE", "the endpoint is of the wrong kind"),
    fatal(115, "UNSUPPORTED_ENDPOINT_TYPE", "endpoints of this kind are not supported"),
    fatal(116, "UNKNOWN_CONTROLLER_ID", "there is no such controller"),
    fatal(117, "UNKNOWN_SUBSCRIPTION_ID", "the telemetry subscription is not the current one"),
    fatal(118, "TELEMETRY_TOO_LARGE", "the telemetry data is too large"),
    fatal(119, "INVALID_REGISTRATION", "the broker's registration is not valid"),
    fatal(120, "TRANSACTION_ABORTABLE", "the transaction cannot continue; abort it"),
    fatal(121, "INVALID_RECORD_STATE", "the record is not in a state that allows this"),
    retriable(122, "SHARE_SESSION_NOT_FOUND", "there is no such share session"),
    retriable(123, "INVALID_SHARE_SESSION_EPOCH", "the share session epoch is not the expected one"),
    fatal(124, "FENCED_STATE_EPOCH", "the share state's epoch is fenced"),
    fatal(125, "INVALID_VOTER_KEY", "the voter key does not match"),
    fatal(126, "DUPLICATE_VOTER", "the broker is a voter already"),
    fatal(127, "VOTER_NOT_FOUND", "the broker is not a voter"),
    fatal(128, "INVALID_REGULAR_EXPRESSION", "the regular expression is not valid"),
    fatal(129, "REBOOTSTRAP_REQUIRED", "the client's metadata are stale; it must start from the bootstrap brokers"),
    fatal(130, "STREAMS_INVALID_TOPOLOGY", "the topology is not valid"),
    fatal(131, "STREAMS_INVALID_TOPOLOGY_EPOCH", "the topology's epoch is not valid"),
    fatal(132, "STREAMS_TOPOLOGY_FENCED", "the topology's epoch is outdated"),
    retriable(133, "SHARE_SESSION_LIMIT_REACHED", "there are too many share sessions"),
    fatal(134, "GROUP_DELETION_FAILED", "the group could not be deleted"),
    fatal(135, "STREAMS_TOPOLOGY_DESCRIPTION_UPDATE_FAILED", "the description of the topology was not stored"),
    fatal(136, "CONTROLLER_ID_NOT_REGISTERED", "no controller has this id"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order_and_knows_every_code() {
        assert!(TABLE.windows(2).all(|rows| rows[0].code < rows[1].code));
        assert!((-1..=133).filter(|code| *code != 0).all(|code| KafkaError::new(code).name != "UNKNOWN"));
        assert_eq!(KafkaError::new(5000).name, "UNKNOWN");
        assert_eq!(KafkaError::from_code(0), None);
    }

    #[test]
    fn the_brokers_message_replaces_the_default_text() {
        let error = KafkaError::new(6).with_message(Some("moved"));
        assert_eq!(error.to_string(), "NOT_LEADER_OR_FOLLOWER (6): moved");
        assert!(error.retryable && error.metadata_stale());
        assert_eq!(KafkaError::new(36).with_message(None::<String>).message, "a topic of this name exists");
        assert_eq!(KafkaError::new(36).with_message(Some("")).message, "a topic of this name exists");
    }
}

//! Maps the errors of the other modules to Kafka's error codes.

use kafka_protocol::{error::ResponseError, protocol::StrBytes};

use crate::{
    controller::{ControllerError, ProposeError},
    group::{GroupError, StreamsError},
    partition::{AppendError, CommitError, DeleteRecordsError, FetchError, OffsetError},
    queue::QueueError,
    txn::TxnError,
};

/// No error.
pub(super) const NONE: i16 = 0;

/// An error that can be reported to a client.
pub(super) trait ErrorCode {
    /// The corresponding Kafka error.
    fn response_error(&self) -> ResponseError;

    /// The corresponding Kafka error code.
    fn error_code(&self) -> i16 {
        self.response_error().code()
    }
}

/// Replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH for versions before `since` (KIP-588).
pub(super) fn fenced_since(since: i16, version: i16, error: ResponseError) -> ResponseError {
    match error {
        ResponseError::ProducerFenced if version < since => ResponseError::InvalidProducerEpoch,
        error => error,
    }
}

/// The error message for a request that an ACL or a quota does not allow.
pub(super) fn denial_message(denial: ResponseError) -> &'static str {
    match denial {
        ResponseError::ThrottlingQuotaExceeded => "The quota controller_mutation_rate is exceeded. Try again later.",
        _ => "The ACLs do not allow this request. The broker's audit log names the missing permission.",
    }
}

/// [`denial_message`] as the value of a response's `error_message` field.
pub(super) fn denial_text(denial: ResponseError) -> Option<StrBytes> {
    Some(StrBytes::from_static_str(denial_message(denial)))
}

impl ErrorCode for ControllerError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::InvalidTopic(_) => ResponseError::InvalidTopicException,
            Self::TopicExists(_) => ResponseError::TopicAlreadyExists,
            Self::UnknownTopic | Self::NoSuchTopic(_) | Self::NoSuchPartition(_) => {
                ResponseError::UnknownTopicOrPartition
            }
            Self::UnknownTopicId => ResponseError::UnknownTopicId,
            Self::InvalidPartitions(_) => ResponseError::InvalidPartitions,
            Self::InvalidReplicationFactor(_) => ResponseError::InvalidReplicationFactor,
            Self::InvalidAssignment(_) => ResponseError::InvalidReplicaAssignment,
            Self::InvalidConfig(_) => ResponseError::InvalidConfig,
            Self::InvalidRequest(_) => ResponseError::InvalidRequest,
            Self::PolicyViolation(_) => ResponseError::PolicyViolation,
            Self::PreferredLeaderNotAvailable => ResponseError::PreferredLeaderNotAvailable,
            Self::EligibleLeadersNotAvailable => ResponseError::EligibleLeadersNotAvailable,
            Self::ElectionNotNeeded => ResponseError::ElectionNotNeeded,
            Self::NoReassignmentInProgress => ResponseError::NoReassignmentInProgress,
            Self::BrokerNotRegistered(_) => ResponseError::BrokerIdNotRegistered,
            Self::InvalidUpdateVersion(_) => ResponseError::InvalidUpdateVersion,
            Self::TimedOut(_) => ResponseError::RequestTimedOut,
            Self::FixedVoters(_) | Self::LevelTooLow { .. } => ResponseError::UnsupportedVersion,
            Self::InconsistentClusterId => ResponseError::InconsistentClusterId,
            Self::DuplicateVoter(_) => ResponseError::DuplicateVoter,
            Self::VoterNotFound(_) => ResponseError::VoterNotFound,
            Self::MirrorFenced(_) => ResponseError::ProducerFenced,
            Self::Propose(error) => error.response_error(),
        }
    }
}

impl ErrorCode for ProposeError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::Storage(_) => ResponseError::KafkaStorageError,
            Self::NotController { .. } => ResponseError::NotController,
        }
    }
}

impl ErrorCode for AppendError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::CorruptMessage(_) => ResponseError::CorruptMessage,
            Self::InvalidRecord(_) => ResponseError::InvalidRecord,
            Self::InvalidTimestamp(_) => ResponseError::InvalidTimestamp,
            Self::MessageTooLarge { .. } => ResponseError::MessageTooLarge,
            Self::UnsupportedCompression(_) => ResponseError::UnsupportedCompressionType,
            Self::OutOfOrderSequence(_) => ResponseError::OutOfOrderSequenceNumber,
            Self::InvalidProducerEpoch(_) => ResponseError::InvalidProducerEpoch,
            Self::InvalidTxnState(_) => ResponseError::InvalidTxnState,
            Self::TransactionCoordinatorFenced(_) => ResponseError::TransactionCoordinatorFenced,
            // Only a conditional append fails this way, and Kafka's APIs have none.
            Self::UnexpectedEnd { .. } => ResponseError::UnknownServerError,
            Self::NotEnoughReplicas { .. } | Self::UnknownProducer(_) => ResponseError::NotEnoughReplicas,
            Self::NotEnoughReplicasAfterAppend { .. } => ResponseError::NotEnoughReplicasAfterAppend,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::Storage(_) => ResponseError::KafkaStorageError,
        }
    }
}

impl ErrorCode for CommitError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::Storage => ResponseError::KafkaStorageError,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
        }
    }
}

impl ErrorCode for FetchError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::OffsetOutOfRange { .. } => ResponseError::OffsetOutOfRange,
            Self::OffsetNotAvailable { .. } => ResponseError::OffsetNotAvailable,
            Self::FencedLeaderEpoch { .. } => ResponseError::FencedLeaderEpoch,
            Self::UnknownLeaderEpoch { .. } => ResponseError::UnknownLeaderEpoch,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::Storage(_) => ResponseError::KafkaStorageError,
        }
    }
}

impl ErrorCode for OffsetError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::FencedLeaderEpoch { .. } => ResponseError::FencedLeaderEpoch,
            Self::UnknownLeaderEpoch { .. } => ResponseError::UnknownLeaderEpoch,
            Self::OffsetNotAvailable => ResponseError::OffsetNotAvailable,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::Storage(_) => ResponseError::KafkaStorageError,
        }
    }
}

impl ErrorCode for DeleteRecordsError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::OffsetOutOfRange { .. } => ResponseError::OffsetOutOfRange,
            Self::PolicyViolation => ResponseError::PolicyViolation,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::Storage(_) => ResponseError::KafkaStorageError,
        }
    }
}

impl ErrorCode for StreamsError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::Group(error) => error.response_error(),
            Self::OtherType => ResponseError::GroupIdNotFound,
            Self::InvalidRequest(_) => ResponseError::InvalidRequest,
            Self::InvalidTopology(_) => ResponseError::StreamsInvalidTopology,
        }
    }
}

impl ErrorCode for GroupError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::Unknown => ResponseError::UnknownServerError,
            Self::OffsetMetadataTooLarge => ResponseError::OffsetMetadataTooLarge,
            Self::CoordinatorLoadInProgress => ResponseError::CoordinatorLoadInProgress,
            Self::CoordinatorNotAvailable => ResponseError::CoordinatorNotAvailable,
            Self::NotCoordinator => ResponseError::NotCoordinator,
            Self::IllegalGeneration => ResponseError::IllegalGeneration,
            Self::InconsistentGroupProtocol => ResponseError::InconsistentGroupProtocol,
            Self::InvalidGroupId => ResponseError::InvalidGroupId,
            Self::UnknownMemberId => ResponseError::UnknownMemberId,
            Self::InvalidSessionTimeout => ResponseError::InvalidSessionTimeout,
            Self::RebalanceInProgress => ResponseError::RebalanceInProgress,
            Self::InvalidProducerEpoch => ResponseError::InvalidProducerEpoch,
            Self::InvalidTxnState => ResponseError::InvalidTxnState,
            Self::TransactionCoordinatorFenced => ResponseError::TransactionCoordinatorFenced,
            Self::NonEmptyGroup => ResponseError::NonEmptyGroup,
            Self::GroupIdNotFound => ResponseError::GroupIdNotFound,
            Self::MemberIdRequired => ResponseError::MemberIdRequired,
            Self::GroupMaxSizeReached => ResponseError::GroupMaxSizeReached,
            Self::FencedInstanceId => ResponseError::FencedInstanceId,
            Self::FencedMemberEpoch => ResponseError::FencedMemberEpoch,
            Self::UnreleasedInstanceId => ResponseError::UnreleasedInstanceId,
            Self::StaleMemberEpoch => ResponseError::StaleMemberEpoch,
            Self::InvalidRegularExpression => ResponseError::InvalidRegularExpression,
            Self::UnsupportedVersion => ResponseError::UnsupportedVersion,
            Self::FencedStateEpoch => ResponseError::FencedStateEpoch,
            Self::GroupSubscribedToTopic => ResponseError::GroupSubscribedToTopic,
        }
    }
}

impl ErrorCode for QueueError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::NotLeader | Self::Fenced => ResponseError::NotLeaderOrFollower,
            Self::NotFound => ResponseError::GroupIdNotFound,
            Self::CoordinatorNotAvailable => ResponseError::CoordinatorNotAvailable,
            Self::Storage => ResponseError::KafkaStorageError,
            Self::Damaged => ResponseError::UnknownServerError,
            Self::NotLocked | Self::RenewalDisabled => ResponseError::InvalidRecordState,
            Self::Invalid(_) => ResponseError::InvalidRequest,
            Self::TooMany => ResponseError::PolicyViolation,
            Self::SessionNotFound => ResponseError::ShareSessionNotFound,
            Self::SessionEpoch => ResponseError::InvalidShareSessionEpoch,
            Self::SessionLimit => ResponseError::ShareSessionLimitReached,
        }
    }
}

impl ErrorCode for TxnError {
    fn response_error(&self) -> ResponseError {
        match self {
            Self::Unknown => ResponseError::UnknownServerError,
            Self::CoordinatorLoadInProgress => ResponseError::CoordinatorLoadInProgress,
            Self::CoordinatorNotAvailable => ResponseError::CoordinatorNotAvailable,
            Self::NotCoordinator => ResponseError::NotCoordinator,
            Self::InvalidRequest => ResponseError::InvalidRequest,
            Self::InvalidTxnState => ResponseError::InvalidTxnState,
            Self::InvalidProducerIdMapping => ResponseError::InvalidProducerIdMapping,
            Self::InvalidTransactionTimeout => ResponseError::InvalidTransactionTimeout,
            Self::ConcurrentTransactions => ResponseError::ConcurrentTransactions,
            Self::ProducerFenced => ResponseError::ProducerFenced,
            Self::TransactionalIdNotFound => ResponseError::TransactionalIdNotFound,
            Self::TransactionAbortable => ResponseError::TransactionAbortable,
        }
    }
}
